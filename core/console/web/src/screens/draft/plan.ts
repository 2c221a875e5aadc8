// Works out what edits would do, without writing: one group for each environment, with its conflicts and warnings.
import { call, type Environment, type Init, isOutage, type KeyValue, type VariableWrite } from "../../api";
import { checkAll, type Warning } from "../../api/check";
import { askAll, mayBeFlag, sentText } from "../../api/flags";
import { toStored } from "../../api/keyring";
import { isMasked } from "../../api/secrets";
import { inspectVariables, type Variable } from "../../api/variables";
import { type Bytes, EMPTY, showKey } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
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
  /** Why the edit cannot be saved. */
  problem?: string;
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

export const needsDecision = ({ isAllowed, isOutdated, problem }: Item): boolean => !isAllowed || isOutdated || !!problem;
export const isBlocked = ({ refusal, items }: Group): boolean => !!refusal || items.some(needsDecision);
export const changesOf = ({ items }: Group): Item[] => items.filter(({ isUnchanged }) => !isUnchanged);

/** Returns a flag's or a setting's value as the store may see it. Its key may have become a secret since the edit. */
export async function sealedValue({ key, value, base, secret }: DraftEntry): Promise<Bytes | undefined> {
  return value === undefined ? value : toStored(key, value, !!secret || isSealed(base));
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
  const items = changesOf(group).filter(({ isAllowed, problem }) => isAllowed && !problem);
  const writes = items.map(({ entry, stored, current, isVariable }) => ({
    key: entry.key,
    value: stored,
    expires: !group.isProtected,
    isNew: !current && !isVariable,
    isUndo: entry.isUndo,
  }));
  // A failed check must not keep anybody from turning a flag off.
  const cause = "this change could not be checked for mistakes";
  const found = await checkAll(writes, signal).catch(() => writes.map(({ key }) => ({ kind: "unchecked", key, cause, hint: null })));
  for (const item of items) {
    const { entry, stored, warnings } = item;
    const refusal = found.find(({ key, kind }) => key === entry.key && kind === "field_name");
    if (refusal) {
      item.problem = visible(`${refusal.cause} ${refusal.hint}`);
      continue;
    }
    // A mask says nothing of the value's type.
    warnings.push(...found.filter(({ key, kind }) => key === entry.key && !(kind === "misread_variable" && isMasked(stored))));
  }
}

/** As in cfgctl, a mistake that another client has written must not stand in the way of turning a flag off. */
async function problemOfFlag({ key, edit, base, value }: DraftEntry, signal: AbortSignal): Promise<string | undefined> {
  if (!edit || value === undefined || !mayBeFlag(key, [undefined, value])) return;
  const questions = [base ?? value, value].map((version) => ({ name: showKey(key), definition: sentText(version) }));
  const [before, after] = await askAll(questions, signal);
  const isOldMistake = after?.enabled === false && after.problem === before?.problem && base !== undefined;
  if ((before?.is_flag || after?.is_flag) && after?.problem && !isOldMistake) return `This flag is invalid: ${visible(after.problem)}`;
}

async function complete(group: Group, entries: DraftEntry[], signal: AbortSignal): Promise<void> {
  try {
    for (const item of group.items.filter(({ isVariable }) => !isVariable)) {
      item.stored = await sealedValue(item.entry);
      item.problem ??= await problemOfFlag(item.entry, signal);
    }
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
    const isUnchanged = !typed && !entry.problem && value === current?.value;
    group.items.push({
      entry,
      current,
      stored: entry.secret ? EMPTY : value,
      problem: entry.problem,
      isVariable: !!typed || !!environmentOf(key, declared),
      // A variable can be replaced without being read.
      isAllowed: mayWrite(key) && (mayRead(key) || !!typed),
      // A write whose response was lost is no conflict.
      isOutdated: mayRead(key) && !isUnchanged && baseRevision !== (current?.mod_revision ?? 0n),
      isUnchanged,
      warnings: [],
    });
  }
  await Promise.all([...groups.values()].map((group) => complete(group, entries, signal)));
  return [...groups.values()].sort((a, b) => Number(a.isProtected) - Number(b.isProtected) || rankOf(a.prefix) - rankOf(b.prefix));
}
