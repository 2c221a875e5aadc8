// Works out what edits would do, without writing: one group for each environment, with its conflicts and warnings.
import { call, type Environment, type Init, isOutage, type KeyValue, type VariableWrite } from "../../api";
import { checkAll, type Warning } from "../../api/check";
import { toStored } from "../../api/keyring";
import { isMasked } from "../../api/secrets";
import { inspectVariables, type Variable } from "../../api/variables";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import type { DraftEntry } from "../../state/draft";
import { mayRead, mayWrite } from "../../state/session";
import { environmentOf, environmentPrefix, listDeclared, prefixOf, rankOf } from "../applications/environments";
import { covering, loadProtection } from "../keys/protection";
import { tryVariables } from "./plan-variables";

/** Well below the default of --max-txn-ops. */
const READS_PER_CALL = 50;

export interface Item {
  entry: DraftEntry;
  /** An unencrypted secret of a variable is masked. */
  current?: KeyValue;
  /** What the key gets. Likewise masked, if it was typed. */
  stored?: Bytes;
  isVariable: boolean;
  isAllowed: boolean;
  isOutdated: boolean;
  isUnchanged: boolean;
  warnings: Warning[];
  /** Set for a variable that is typed or deleted. */
  write?: Init<VariableWrite>;
  before?: Variable | null;
  after?: Variable | null;
}

/** What becomes one revision, or one proposal. */
export interface Group {
  /** Empty for the keys outside all environments. */
  prefix: Bytes;
  environment?: Environment;
  isProtected: boolean;
  items: Item[];
  /** Why the store would refuse it. */
  refusal?: unknown;
}

export const needsDecision = ({ isAllowed, isOutdated }: Item): boolean => !isAllowed || isOutdated;
export const isBlocked = ({ refusal, items }: Group): boolean => !!refusal || items.some(needsDecision);
export const changesOf = ({ items }: Group): Item[] => items.filter(({ isUnchanged }) => !isUnchanged);

/** A copied or rebased entry has not passed the editor, and its key may have become a secret. */
export async function sealEntry(entry: DraftEntry): Promise<DraftEntry> {
  const { key, value, base } = entry;
  return value === undefined ? entry : { ...entry, value: await toStored(key, value, isSealed(base)) };
}

/** Reads the keys that the user may read. Flags and settings come whole, because they may have to be merged. */
export async function readCurrent(all: Bytes[], declared: Environment[], signal: AbortSignal): Promise<Map<Bytes, KeyValue>> {
  const found = new Map<Bytes, KeyValue>();
  for (const masked of [true, false]) {
    const keys = all.filter((key) => mayRead(key) && !!environmentOf(key, declared) === masked);
    for (let at = 0; at < keys.length; at += READS_PER_CALL) {
      const success = keys.slice(at, at + READS_PER_CALL).map((key) => ({ request_range: { key } }));
      const { responses } = await call("kv/txn", { success }, { signal, masked });
      for (const kv of responses.flatMap(({ response_range }) => response_range?.kvs ?? [])) found.set(kv.key, kv);
    }
  }
  return found;
}

async function addWarnings(group: Group, signal: AbortSignal): Promise<void> {
  const items = changesOf(group).filter(({ isAllowed }) => isAllowed);
  const writes = items.map(({ entry, stored }) => ({ key: entry.key, value: stored, expires: !group.isProtected }));
  // A failed check must not keep anybody from turning a flag off.
  const cause = "this change could not be checked for mistakes";
  const found = await checkAll(writes, signal).catch(() => writes.map(({ key }) => ({ kind: "unchecked", key, cause, hint: null })));
  for (const { entry, stored, warnings } of items) {
    // A mask says nothing of the value's type.
    warnings.push(...found.filter(({ key, kind }) => key === entry.key && !(kind === "misread_variable" && isMasked(stored))));
  }
}

async function complete(group: Group, entries: DraftEntry[], signal: AbortSignal): Promise<void> {
  try {
    for (const item of group.items.filter(({ isVariable }) => !isVariable)) item.stored = (await sealEntry(item.entry)).value;
    await tryVariables(group, entries, signal);
    await addWarnings(group, signal);
  } catch (error) {
    if (isOutage(error)) throw error;
    group.refusal = error;
  }
  const variables = group.items.filter(({ isVariable }) => isVariable);
  const [before, after] = await Promise.all([
    inspectVariables(variables.map(({ current }) => current?.value ?? EMPTY)),
    inspectVariables(variables.map(({ stored }) => stored ?? EMPTY)),
  ]);
  for (const [at, item] of variables.entries()) Object.assign(item, { before: before[at], after: after[at] });
}

/** Staging comes before production, and the protected environments come last. */
export async function planEdits(entries: DraftEntry[], signal: AbortSignal): Promise<Group[]> {
  const [declared, rules] = await Promise.all([listDeclared(), loadProtection(signal)]);
  const stored = await readCurrent(entries.map(({ key }) => key), declared, signal);
  const groups = new Map<Bytes, Group>();
  for (const entry of entries) {
    const { key, value, typed, baseRevision } = entry;
    const prefix = environmentPrefix(key, declared) ?? EMPTY;
    const environment = declared.find((each) => prefixOf(each) === prefix);
    const group = groups.get(prefix) ?? { prefix, environment, isProtected: false, items: [] };
    groups.set(prefix, group);
    group.isProtected ||= covering(rules, key).length > 0;
    const current = stored.get(key);
    group.items.push({
      entry,
      current,
      stored: value,
      isVariable: !!typed || !!environmentOf(key, declared),
      // A variable can be replaced without being read.
      isAllowed: mayWrite(key) && (mayRead(key) || !!typed),
      isOutdated: mayRead(key) && baseRevision !== (current?.mod_revision ?? 0n),
      isUnchanged: !typed && value === current?.value,
      warnings: [],
    });
  }
  await Promise.all([...groups.values()].map((group) => complete(group, entries, signal)));
  return [...groups.values()].sort((a, b) => Number(a.isProtected) - Number(b.isProtected) || rankOf(a.prefix) - rankOf(b.prefix));
}
