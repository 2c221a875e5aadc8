// Turns what people type or paste into entries of the draft.
import type { TypedValue } from "../../api/variables";
import type { Bytes } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { type DraftEntry, draftByKey } from "../../state/draft";
import type { Contents, Entry } from "./contents";
import { variableName } from "./environments";

export const isHidden = (entry?: Entry): boolean => isSealed(entry?.stored?.value) || !!entry?.variable?.isExposed;

/** Without a value, the entry deletes its key, which may then be of any kind. A second edit keeps the base of the first, to overwrite nothing unseen. */
export function variableEntry({ entries, environments }: Contents, key: Bytes, typed?: TypedValue): DraftEntry {
  const baseRevision = draftByKey.peek().get(key)?.baseRevision ?? entries.get(key)?.mod_revision ?? 0n;
  if (!typed) return { key, baseRevision };
  const hasSecret = environments.some((prefix) => isHidden(entries.get(`${prefix}env/${variableName(key)}` as Bytes)));
  return { key, baseRevision, typed: { ...typed, isHidden: typed.isHidden || typed.secrecy === "SECRET" || hasSecret } };
}

/** Whether the variable has this value already. Nobody can tell that of a secret without revealing it. */
export function isStored({ entries }: Contents, { key, typed }: DraftEntry): boolean {
  const variable = entries.get(key)?.variable;
  if (!typed) return !entries.has(key);
  if (variable?.text !== typed.text || typed.secrecy === "SECRET") return false;
  return !typed.text.includes("${") || (typed.syntax === "literal") === !variable.uses.length;
}
