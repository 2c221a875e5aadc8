// Writes the edits of one environment in one revision, or proposes them together.
import { type Base, Code, call, hasCode, isOutage } from "../../api";
import { type Bytes, showKey } from "../../lib/bytes";
import { checkedComment } from "../../lib/comment";
import { isDeletion } from "../../state/draft";
import { mayRead } from "../../state/session";
import { titleOf, variableName } from "../applications/environments";
import { changesOf, type Group, type Item } from "./plan";
import { variablesRequest } from "./plan-variables";

const NAMES_IN_TITLE = 3;
const DEFAULT_MAX_TXN_OPS = 128;

export interface Outcome {
  prefix: Bytes;
  keys: Bytes[];
  /** One of these two is set. */
  revision?: bigint;
  proposal?: bigint;
  /** What a kill switch has done. It may have written nothing, so its revision is not one to undo. */
  killed?: string;
  isUndo?: boolean;
}

/** The title of a proposal for which the user gives no reason. */
function titleFor(group: Group): string {
  const items = changesOf(group);
  const names = items.slice(0, NAMES_IN_TITLE).map(({ entry }) => showKey(variableName(entry.key) as Bytes));
  if (items.length > names.length) names.push(`${items.length - names.length} more`);
  let verb = "Change";
  if (items.every(({ current }) => !current)) verb = "Add";
  if (items.every(({ entry }) => isDeletion(entry))) verb = "Delete";
  return `${verb} ${new Intl.ListFormat("en-GB").format(names)}${group.prefix && ` in ${titleOf(group.prefix)}`}`;
}

/** A key that has its drafted value already must only keep it. */
const baseRevisionOf = ({ entry, current, isUnchanged }: Item): bigint => (isUnchanged ? (current?.mod_revision ?? 0n) : entry.baseRevision);

/** A typed variable carries its own base. */
function basesOf(items: Item[]): Base[] {
  const own = items.filter(({ write }) => !write).map((item) => ({ key: item.entry.key, mod_revision: baseRevisionOf(item) }));
  const all = [...own, ...items.flatMap(({ entry }) => entry.conditions ?? [])];
  return [...new Map(all.map((base) => [`${base.mod_revision} ${base.key}`, base])).values()];
}

async function writeWithVariables(group: Group, proposal: string, comment: string): Promise<Partial<Outcome>> {
  const variables = group.items.flatMap(({ write, entry }) =>
    write ? { ...write, base_revision: mayRead(entry.key) ? entry.baseRevision : undefined } : [],
  );
  const request = { ...variablesRequest(group), variables, bases: basesOf(group.items), proposal };
  const { header, change_set } = await call("environments/write", request, { comment, masked: true });
  return change_set ? { proposal: change_set } : { revision: header?.revision };
}

async function writeKeys(group: Group, comment: string): Promise<Partial<Outcome>> {
  const compare = basesOf(group.items).map((base) => ({ ...base, target: "MOD" as const }));
  const success = changesOf(group).map(({ entry: { key }, stored, current }) =>
    stored === undefined ? { request_delete_range: { key } } : { request_put: { key, value: stored, ignore_lease: !!current?.lease } },
  );
  const { header, succeeded } = await call("kv/txn", { compare, success }, { comment }).catch((error) => {
    if (compare.length <= DEFAULT_MAX_TXN_OPS || !hasCode(error, Code.InvalidArgument)) throw error;
    throw new Error(`Nothing was written. To change more keys at once than --max-txn-ops allows, propose them.\n${error.message}`);
  });
  if (!succeeded) throw new Error("A value has changed in the meantime, so nothing was written. Check it, and try again.");
  return { revision: header?.revision };
}

async function proposeKeys(group: Group, description: string): Promise<Partial<Outcome>> {
  const writes = changesOf(group).map(({ entry: { key }, stored }) => ({ key, value: stored }));
  const puts = writes.filter(({ value }) => value !== undefined);
  const { change_set } = await call("changesets/propose", {
    description,
    apply: puts.length ? { entries: puts } : undefined,
    deletions: writes.filter(({ value }) => value === undefined),
    bases: basesOf(group.items),
  });
  return { proposal: change_set?.id };
}

async function write(group: Group, proposes: boolean, reason: string): Promise<Partial<Outcome>> {
  const description = proposes ? reason || titleFor(group) : "";
  const comment = proposes ? "" : checkedComment(reason);
  if (group.items.some(({ write }) => write)) return writeWithVariables(group, description, comment);
  return proposes ? proposeKeys(group, description) : writeKeys(group, comment);
}

export async function send(group: Group, proposes: boolean, reason: string): Promise<Outcome> {
  const result = await write(group, proposes, reason).catch((error) => {
    if (!isOutage(error)) throw error;
    const place = proposes ? "the open proposals" : "Activity";
    throw new Error(`The store did not confirm the change, but may have made it. Check ${place} before you try again.\n${error.message}`);
  });
  return { ...result, prefix: group.prefix, keys: changesOf(group).map(({ entry }) => entry.key) };
}
