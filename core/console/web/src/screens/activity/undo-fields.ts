// Computes the value of a flag or a setting without one change, and with the later changes of its other fields.
import { askDocuments } from "../../api/documents";
import type { Versions } from "../../api/history";
import { type Bytes, EMPTY, toBytes, toText } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { merge } from "../draft/merge";
import { append, type Json, parseJson, remove, replace } from "../key/form/json";

const textOf = (value: Bytes | undefined): string => toText(value ?? EMPTY) ?? "";

/** Returns a deleted group with only the field at a path. */
function onlyField(group: Json, [name, ...rest]: string[]): string {
  const part = group.type === "object" && name !== undefined && group.parts.get(name);
  return part ? `{${JSON.stringify(name)}:${onlyField(part, rest)}}` : group.raw;
}

/** Removes the field at a path from an added group. Returns undefined if nothing else is in the group. */
function withoutField(text: string, group: Json, [name, ...rest]: string[]): string | undefined {
  const part = group.type === "object" && name !== undefined && group.parts.get(name);
  if (part) return withoutField(text, part, rest) ?? (group.parts.size > 1 ? remove(text, group, part) : undefined);
}

/** Returns the new value with one field as it was before. A list returns whole, because its items move. */
function withOldField([before, after]: Versions, path: string[]): Bytes | undefined {
  const text = textOf(after);
  const root = parseJson(text);
  let [old, now] = [parseJson(textOf(before)), root];
  for (const [at, name] of path.entries()) {
    if (old?.type !== "object" || now?.type !== "object") break;
    const parent = now;
    [old, now] = [old.parts.get(name), now.parts.get(name)];
    if (old && !now) return toBytes(append(text, parent, name, onlyField(old, path.slice(at + 1))));
    if (now && !old) return toBytes(withoutField(text, now, path.slice(at + 1)) ?? remove(text, parent, now));
  }
  return old && now && now !== root ? toBytes(replace(text, now, old.raw)) : before;
}

/** Whether a path meets only objects, as far as it exists. */
function leadsThroughGroups(value: Bytes | undefined, path: string[]): boolean {
  const trail = [parseJson(textOf(value))];
  for (const name of path.slice(0, -1)) trail.push(trail.at(-1)?.parts.get(name));
  return !!trail[0] && trail.every((json) => !json || json.type === "object");
}

export async function withoutChange(key: Bytes, current: Bytes | undefined, versions: Versions, path: string[], signal: AbortSignal) {
  // After the undo of one field of a deleted group, the next one joins it there.
  const isAbsent = (value?: Bytes) => !path.reduce((json, name) => json?.parts.get(name), parseJson(textOf(value)));
  const isGroup = !isSealed(current) && leadsThroughGroups(current, path) && leadsThroughGroups(versions[0], path);
  const after = path.length > 1 && isGroup && [versions[1], current].every(isAbsent) ? current : versions[1];
  const restored = withOldField([versions[0], after], path);
  // Merging a secret would bring its plain text into the browser.
  const mayMerge = current !== after && ![...versions, current].some(isSealed);
  const merged = mayMerge ? await merge(key, [after, restored, current], signal) : undefined;
  const value = merged?.value ?? restored;
  const same = [value, current].map(textOf);
  return {
    value,
    isUndone: value === current || (same.every(Boolean) && (await askDocuments<boolean>({ same }, signal))),
    replacesLater: current !== after && merged?.overlaps !== false,
  };
}
