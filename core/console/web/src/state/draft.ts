// The draft collects edits in this tab until they are proposed as one change set.
import { type Base, call } from "../api";
import type { Bytes } from "../lib/bytes";
import { storedSignal } from "./stored";

/** Values are as the store holds them, so a secret is sealed. A missing value means that the key does not exist. */
export interface DraftEntry {
  key: Bytes;
  value?: Bytes;
  base?: Bytes;
  /** 0 if the key did not exist. */
  baseRevision: bigint;
  /** Further keys that must be unchanged at the proposal, such as the lists that a promotion has honoured. */
  conditions?: Base[];
}

/** Sorted by key. */
export const draft = storedSignal<DraftEntry[]>("draft", []);

export function removeFromDraft(key: Bytes): void {
  draft.value = draft.value.filter((entry) => entry.key !== key);
}

/** Replaces an earlier entry for the same key. */
export function addToDraft(...entries: DraftEntry[]): void {
  const byKey = new Map([...draft.value, ...entries].map((entry) => [entry.key, entry]));
  draft.value = [...byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** Returns the id of the new change set. It fails if a key has changed since its entry was made. */
export async function propose(entries: DraftEntry[], description: string): Promise<bigint | undefined> {
  const puts = entries.filter(({ value }) => value !== undefined);
  const bases = entries.flatMap(({ key, baseRevision, conditions = [] }) => [
    { key, mod_revision: baseRevision },
    ...conditions,
  ]);
  const { change_set } = await call("changesets/propose", {
    description,
    apply: puts.length ? { entries: puts } : undefined,
    deletions: entries.filter(({ value }) => value === undefined),
    bases: [...new Map(bases.map((base) => [`${base.mod_revision} ${base.key}`, base])).values()],
  });
  return change_set?.id;
}
