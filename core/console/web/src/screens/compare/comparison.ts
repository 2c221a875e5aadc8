// The console's server reads, compares and merges two prefixes, with the user's rights and cfgctl's own code.
import { call } from "../../api";
import { postJson } from "../../api/http";
import { type Bytes, prefixRange } from "../../lib/bytes";
import { inOwnWords } from "../../lib/words";
import { addToDraft, type DraftEntry, draftByKey, draftReason } from "../../state/draft";
import { mayRead, mayWrite } from "../../state/session";
import { titleOf } from "../applications/environments";
import { temporarySets } from "../changes/scheduled";
import { asTyped } from "../draft/typed";

const PATH = "/console/differences";
const CANDIDATES = "/_cfgstore/canary/";

export type Comparison = Awaited<ReturnType<typeof compare>>;

const SKIPPED = {
  kept: "Excluded from promotion",
  leased: "Expires (has a lease)",
  sealed: "Encrypted: use cfgctl promote --secrets",
  sealed_part: "Contains an encrypted secret",
  unnamed: "Has an empty name in its path",
  variable: "A changed variable: tick its row in the application's table",
  own_variable: "A variable of the target only",
  missing_secret: "A secret that the target lacks: set it in the table",
  flag_off: "The flag is off in the target: turn it on there",
  undeclared: "The target is no environment",
};

/** `key` and `before` are the target's, and `after` is the source's value. */
export interface Difference {
  key: Bytes;
  /** The key and path, without the prefix. */
  name: Bytes;
  before?: Bytes;
  after?: Bytes;
  skipped: keyof typeof SKIPPED | null;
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
const sentence = (text: string) => `${text.replace(/^(the|a|nothing|promoting|after) /, capitalised)}.`;
const capitalised = (word: string) => word.charAt(0).toUpperCase() + word.slice(1);

export async function compare(from: Bytes, to: Bytes, named: Bytes[], reveals: boolean, signal: AbortSignal) {
  const question = { source: btoa(from), target: btoa(to), named: named.map(btoa), reveals };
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

  /** Says why a difference cannot be promoted. */
  function obstacle({ skipped, key }: Difference): string | undefined {
    if (skipped) return SKIPPED[skipped];
    if (frozen.has(key)) return "Locked by a canary release";
    if (draftByKey.value.has(key)) return "The target has a change in your draft";
    if (draftByKey.value.has((source + key.slice(target.length)) as Bytes)) return "Save your draft's change of the source first";
    return mayWrite(key) ? undefined : "You may not change it in the target";
  }

  return { source, target, revision: BigInt(answer.revision), differences, obstacle, merge, warnings: answer.warnings.map(inOwnWords).map(sentence) };
}

/** Puts the merged entries of a promotion into the draft, and says in its reason where they are from. A reviewer reads the warnings there. */
export async function draftPromotion({ source, revision }: Comparison, entries: DraftEntry[], warnings: string[] = []): Promise<void> {
  const temporary = await temporarySets(prefixRange(source), revision);
  const sets = temporary.map(({ id }) => id).join(", ");
  const caution = sets && `The source had temporary values (proposal ${sets}), and a copy of them has no end.`;
  addToDraft(...(await asTyped(entries)));
  const lines = [draftReason.value, `Promoted from ${titleOf(source)}. ${caution}`.trim(), ...warnings.map((warning) => `Warning: ${warning}`)];
  draftReason.value = lines.join("\n").trim();
}
