// Compares all keys of two sides, and turns selected differences into entries of the draft.
import type { Base, KeyValue } from "../../api";
import { type Bytes, toBytes, toText } from "../../lib/bytes";
import { escapeSegment } from "../../lib/paths";
import type { DraftEntry } from "../../state/draft";
import { documentOf, find, LIST_MEMBER, merge, type Path, pathIn, type Row, rowsOf } from "./rows";

/** The keys by their names without the prefix. */
type Side = Map<string, KeyValue>;

export interface Pair {
  /** The name in the target. */
  key: Bytes;
  old?: KeyValue;
  fresh?: KeyValue;
}

export interface Difference extends Row {
  pair: Pair;
  /** The key and path, without the prefix. */
  name: Bytes;
  /** It changes with either key, so that a selection never stands for values that nobody has seen. */
  id: string;
}

/** Unlike `isSealed`, this includes a damaged envelope, which must not be copied either. */
export const isEnvelope = (kv?: KeyValue) => /^\s*\{\s*"\$sealed"\s*:\s*"v(\d|$)/.test(kv?.value ?? "");
/** The keys of the prefix and its folders count whatever they hold, because a list in them may be damaged. */
export const isList = (name: string, kv?: KeyValue) =>
  /(^|\/)$/.test(name) || (!!kv?.value.includes(LIST_MEMBER) && endsInSeparator(name as Bytes));
const endsInSeparator = (name: Bytes) => !/[\p{Alphabetic}\p{N}]$/u.test(toText(name) ?? name);

function rowsOfPair({ old, fresh }: Pair, kept: Path[]): Row[] {
  if (old?.value === fresh?.value) return [];
  if (old?.lease || fresh?.lease) return [{ path: [], skipped: "leased" }];
  if (![old, fresh].some(isEnvelope)) return rowsOf(old?.value, fresh?.value, kept);
  return [{ path: [], skipped: kept.some((path) => !path.length) ? "kept" : "sealed" }];
}

/** `listed` are the names that belong to the target, with their prefix. `found` are those that match something. */
export function differencesOf(from: Side, to: Side, target: Bytes, listed: Bytes[]) {
  const found = new Set<Bytes>();
  // Paths in documents of the target. A new, longer key would hide them, and comes later in the order.
  const held = new Set<Bytes>();
  const differences = [...new Set([...to.keys(), ...from.keys()])].sort().flatMap((name): Difference[] => {
    const [key, old, fresh] = [(target + name) as Bytes, to.get(name), from.get(name)];
    if (isList(name, old) || isList(name, fresh)) return [];
    let documents: ReturnType<typeof documentOf>[] | undefined;
    const kept = listed.flatMap((each) => {
      const path = pathIn(each, key);
      if (!path) return [];
      documents ??= [old, fresh].map((kv) => documentOf(kv?.value));
      const isOpaque = [old, fresh].some((kv, at) => isEnvelope(kv) || (kv && !documents?.[at]));
      if (!path.length || isOpaque || documents.some((it) => find(it, path))) found.add(each);
      if (path.length && (isEnvelope(old) || find(documents[0], path))) held.add(each);
      return [!old && held.has(each) ? [] : path];
    });
    const pair = { key, old, fresh };
    return rowsOfPair(pair, kept).map((row) => ({
      ...row,
      pair,
      name: [name, ...row.path.map((segment) => toBytes(escapeSegment(segment)))].join(".") as Bytes,
      id: JSON.stringify([name, row.path, `${old?.mod_revision} ${fresh?.mod_revision}`]),
    }));
  });
  return { differences, found };
}

export function entriesOf(selected: Difference[], lists: Base[]): DraftEntry[] {
  const byKey = new Map<Pair, Path[]>();
  for (const { pair, path } of selected) byKey.get(pair)?.push(path) ?? byKey.set(pair, [path]);
  return [...byKey].map(([{ key, old, fresh }, paths]) => ({
    key,
    value: merge(old?.value, fresh?.value, paths),
    base: old?.value,
    baseRevision: old?.mod_revision ?? 0n,
    conditions: lists,
  }));
}
