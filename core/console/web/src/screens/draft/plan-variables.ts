// The server decides which typed variables change, and which of them it encrypts. A dry run asks it.
import { call, type Init, type WriteVariablesRequest } from "../../api";
import { examineAdded, examineValues } from "../../api/variables";
import { type Bytes, prefixRange } from "../../lib/bytes";
import { isManaged } from "../../lib/values";
import { type DraftEntry, isDeletion } from "../../state/draft";
import { parentOf, variableName } from "../applications/environments";
import type { Group } from "./plan";

const MAX_PROPOSALS_READ = 10;

/** A new secret may still await its approval in production when somebody adds it to staging. */
async function proposedSecrets(application: Bytes, signal: AbortSignal): Promise<string[]> {
  const open = await call("changesets/list", { states: ["OPEN"], limit: MAX_PROPOSALS_READ, ...prefixRange(application) }, { signal });
  const sets = await Promise.all(open.change_sets.map(({ id }) => call("changesets/get", { id }, { signal, masked: true })));
  const changes = sets.flatMap(({ change_set }) => change_set?.differences ?? []);
  return changes.filter(({ proposed }) => isManaged(proposed)).map(({ key }) => variableName(key));
}

/** The server does not know yet what the same draft encrypts in another environment. */
const draftedSecrets = (application: Bytes, entries: DraftEntry[]): string[] =>
  entries.filter(({ key, typed, value }) => key.startsWith(application) && (typed?.secrecy === "SECRET" || isManaged(value))).map(({ key }) => variableName(key));

export function variablesRequest({ environment, items }: Group): Init<WriteVariablesRequest> {
  return {
    environment: environment?.name,
    variables: items.flatMap(({ write }) => write ?? []),
    other_keys: items.filter(({ write }) => !write).map(({ entry, stored }) => ({ key: entry.key, value: stored })),
  };
}

/** Completes the items of typed and deleted variables. It fails if the store would refuse the group. */
export async function tryVariables(group: Group, entries: DraftEntry[], signal: AbortSignal): Promise<void> {
  const items = group.items.filter(({ isVariable, entry }) => isVariable && entry.value === undefined);
  if (!items.length) return;
  if (!group.environment) throw new Error("This environment no longer exists, or you have lost your access to it.");
  const values = items.flatMap(({ entry: { key, typed } }) => (typed ? { ...typed, name: variableName(key) } : []));
  const examined = await examineValues(group.environment.name, values);
  const secrets = items.every(({ current }) => current) ? [] : await proposedSecrets(parentOf(group.prefix), signal);
  secrets.push(...draftedSecrets(parentOf(group.prefix), entries));
  for (const item of items) {
    const { key, typed } = item.entry;
    const name = variableName(key);
    const { template, warnings = [], refusals = [] } = examined.get(name) ?? {};
    const isProposedSecret = !item.current && typed?.secrecy === "AUTOMATIC" && secrets.includes(name);
    item.write = { name, template, delete: isDeletion(item.entry), secrecy: isProposedSecret ? "SECRET" : typed?.secrecy };
    item.warnings = warnings.map((cause) => ({ kind: cause, verdict: refusals.includes(cause) ? "refuse" : "advise", key, cause, hint: null }));
  }
  const request = { ...variablesRequest(group), dry_run: true };
  const { results } = await call("environments/write", request, { signal, masked: true });
  const added = items.flatMap(({ write }, at) => (write && results[at]?.kind === "ADDED" ? write : []));
  const leftOut = await examineAdded(group.environment.name, added, signal);
  for (const [at, item] of items.entries()) {
    const cause = leftOut.get(variableName(item.entry.key));
    if (cause) item.warnings.push({ kind: cause, key: item.entry.key, cause, hint: null });
    item.isUnchanged = results[at]?.kind === "UNCHANGED";
    item.stored = item.isUnchanged ? item.current?.value : results[at]?.stored || undefined;
  }
}
