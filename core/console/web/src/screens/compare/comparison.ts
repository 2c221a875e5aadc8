// The console's server reads, compares and merges two prefixes, with the user's rights and cfgctl's own code.
import { call } from "../../api";
import { postJson } from "../../api/http";
import { type Bytes, prefixRange } from "../../lib/bytes";
import { inOwnWords } from "../../lib/words";
import type { DraftEntry } from "../../state/draft";
import { mayRead } from "../../state/session";

const PATH = "/console/differences";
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
  /** It changes with either key. */
  id: string;
}

// The server's answers have keys and values in base64.
type Row = Record<"id" | "key" | "name", string> & Record<"before" | "after", string | null> & Pick<Difference, "skipped">;
type Rows = Record<"source" | "target" | "revision", string> & { rows: Row[]; warnings: string[] };
type Write = Record<"key" | "revision", string> & Record<"value" | "base", string | null>;
type Writes = { writes: Write[]; lists: [key: string, revision: string][] };

const decoded = (text: string) => atob(text) as Bytes;
const optional = (text: string | null) => (text === null ? undefined : decoded(text));
const sentence = (text: string) => `${text.replace(/^(the|a|nothing) /, capitalised)}.`;
const capitalised = (word: string) => word.charAt(0).toUpperCase() + word.slice(1);

export async function compare(from: Bytes, to: Bytes, only: Bytes, reveals: boolean, signal: AbortSignal) {
  const question = { source: btoa(from), target: btoa(to), only: btoa(only) || undefined, reveals };
  const answer = await postJson<Rows>(PATH, question, { signal });
  const [source, target] = [decoded(answer.source), decoded(answer.target)];
  const candidates = { ...prefixRange((CANDIDATES + target) as Bytes), keys_only: true };
  const released = mayRead(candidates.key) ? (await call("kv/range", candidates, { signal })).kvs : [];
  const frozen = new Set(released.map(({ key }) => key.slice(CANDIDATES.length)));
  const differences = answer.rows.map(({ key, name, before, after, ...row }): Difference => {
    return { ...row, key: decoded(key), name: decoded(name), before: optional(before), after: optional(after) };
  });

  async function merge(taken: Difference[]): Promise<DraftEntry[]> {
    const { writes, lists } = await postJson<Writes>(PATH, { ...question, selected: taken.map(({ id }) => id) });
    const conditions = lists.map(([key, revision]) => ({ key: decoded(key), mod_revision: BigInt(revision) }));
    return writes.map(({ key, value, base, revision }) => {
      return { key: decoded(key), value: optional(value), base: optional(base), baseRevision: BigInt(revision), conditions };
    });
  }

  return { source, target, revision: BigInt(answer.revision), differences, frozen, merge, warnings: answer.warnings.map(inOwnWords).map(sentence) };
}
