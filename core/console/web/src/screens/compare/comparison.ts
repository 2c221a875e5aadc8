// Reads two prefixes with the user's rights. The console's server compares and merges them, with cfgctl's own code.
import { Code, call, hasCode, type KeyValue } from "../../api";
import { postJson } from "../../api/http";
import { type Bytes, prefixRange, showKey } from "../../lib/bytes";
import { formatNumber } from "../../lib/format";
import { isManaged } from "../../lib/values";
import type { DraftEntry } from "../../state/draft";
import { mayRead } from "../../state/session";

const MAX_KEYS = 20_000n;
const CANDIDATES = "/_cfgstore/canary/";

export type Comparison = Awaited<ReturnType<typeof compare>>;

type Reason = "kept" | "leased" | "sealed" | "sealed_part" | "unnamed" | "variable" | "own_variable" | "undeclared" | "missing_secret";

/** `key` and `before` are the target's, and `after` is the source's value. */
export interface Difference {
  key: Bytes;
  /** The key and path, without the prefix. */
  name: Bytes;
  before?: Bytes;
  after?: Bytes;
  skipped: Reason | null;
  /** It changes with either key, so that a selection never stands for values that nobody has seen. */
  id: string;
}

// The server's answers have keys and values in base64.
type Reads = { source: string; target: string; outer: string[] };
type Row = { key: string; name: string; before: string | null; after: string | null; skipped: Reason | null };
type Rows = { rows: Row[]; lists: string[]; warnings: string[] };
type Writes = { writes: [key: string, value: string | null][] };

const decoded = (text: string) => atob(text) as Bytes;
const optional = (text: string | null) => (text === null ? undefined : decoded(text));
const encoded = ({ key, value, lease }: KeyValue) => [btoa(key), btoa(value), lease !== 0n];
const sentence = (text: string) => `${text.replace(/^(the|a|nothing) /, capitalised)}.`;
const capitalised = (word: string) => word.charAt(0).toUpperCase() + word.slice(1);

async function ask<T>(question: object, signal?: AbortSignal): Promise<T> {
  const answer = await postJson<T & { problem?: string }>("/console/compare", question, { signal });
  if (answer.problem) throw new Error(sentence(answer.problem));
  return answer;
}

async function readSide(prefix: Bytes, signal: AbortSignal) {
  const found = await call("kv/range", { ...prefixRange(prefix), limit: MAX_KEYS }, { signal }).catch((error) => {
    if (hasCode(error, Code.PermissionDenied)) {
      error.message = `You may not read all of ${showKey(prefix)}. Try a longer prefix.`;
    }
    throw error;
  });
  if (found.more) {
    throw new Error(`${showKey(prefix)} has more than ${formatNumber(MAX_KEYS)} keys. Use \`cfgctl compare\`.`);
  }
  return found;
}

export async function compare(typedSource: Bytes, typedTarget: Bytes, signal: AbortSignal) {
  const prefixes = { source: btoa(typedSource), target: btoa(typedTarget) };
  const reads = await ask<Reads>(prefixes, signal);
  const [source, target] = [decoded(reads.source), decoded(reads.target)];
  if ([source, target].some((prefix) => CANDIDATES.startsWith(prefix))) {
    throw new Error("A prefix includes cfgstore's own keys. Name the prefix of an application.");
  }
  const [from, to] = await Promise.all([readSide(source, signal), readSide(target, signal)]);
  const known = new Map([...from.kvs, ...to.kvs].map((kv) => [kv.key, kv]));
  const outer: unknown[] = [];
  for (const key of reads.outer.map(decoded).filter(mayRead)) {
    const [kv] = (await call("kv/range", { key }, { signal })).kvs;
    if (kv) known.set(key, kv);
    outer.push([btoa(key), kv ? encoded(kv) : null]);
  }
  const candidates = { ...prefixRange((CANDIDATES + target) as Bytes), keys_only: true };
  const released = mayRead(candidates.key) ? (await call("kv/range", candidates, { signal })).kvs : [];
  const frozen = new Set(released.map(({ key }) => key.slice(CANDIDATES.length)));

  const question = { ...prefixes, stored: { source: from.kvs.map(encoded), target: to.kvs.map(encoded), outer } };
  const { rows, lists, warnings } = await ask<Rows>(question, signal);
  const revisionOf = (key: string) => known.get(key as Bytes)?.mod_revision ?? 0n;
  const differences = rows.flatMap(({ skipped, ...row }): Difference | [] => {
    const key = decoded(row.key);
    const keys = [key, (source + key.slice(target.length)) as Bytes];
    const id = [row.key, row.name, ...keys.map(revisionOf)].join();
    const values = keys.map((each) => known.get(each)?.value);
    // Each environment has its own encryption key, so two secrets always differ.
    if (values.every(isManaged)) return [];
    if (skipped === "sealed" && values.some(isManaged)) skipped = !values[0] ? "missing_secret" : values[1] ? "variable" : "own_variable";
    return { key, id, skipped, name: decoded(row.name), before: optional(row.before), after: optional(row.after) };
  });

  async function merge(taken: Difference[]): Promise<DraftEntry[]> {
    const selected = taken.map(({ key, name }) => [btoa(key), btoa(name)]);
    const conditions = lists.map(decoded).map((key) => ({ key, mod_revision: revisionOf(key) }));
    return (await ask<Writes>({ ...question, selected })).writes.map(([name, value]) => {
      const key = decoded(name);
      return { key, value: optional(value), base: known.get(key)?.value, baseRevision: revisionOf(key), conditions };
    });
  }

  const revision = from.header?.revision ?? 0n;
  return { source, target, revision, differences, frozen, merge, warnings: warnings.map(sentence) };
}
