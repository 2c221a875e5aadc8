// The draft collects edits in this tab until they are saved or proposed together.
import { computed } from "@preact/signals";
import { type Base, call } from "../api";
import { exposeSecrets } from "../api/documents";
import type { TypedValue } from "../api/variables";
import type { Bytes } from "../lib/bytes";
import { storedSignal, withhold } from "./stored";

/** Values are as the store holds them, so a secret is sealed. A missing value means that the key does not exist. */
export interface DraftEntry {
  key: Bytes;
  value?: Bytes;
  /** Takes the place of `value` for a variable, which the server encrypts when it is saved. */
  typed?: TypedValue;
  base?: Bytes;
  /** 0 if the key did not exist. */
  baseRevision: bigint;
  /** Further keys that must be unchanged at the proposal, such as the lists that a promotion has honoured. */
  conditions?: Base[];
}

export const isDeletion = ({ value, typed }: DraftEntry): boolean => value === undefined && !typed;

/** Sorted by key. */
export const draft = storedSignal<DraftEntry[]>("draft", []);
export const draftByKey = computed(() => new Map(draft.value.map((entry) => [entry.key, entry])));
export const draftReason = storedSignal<string>("draft-description", "");

// All of the draft is withheld, because a part that survived a reload could be proposed by mistake.
draft.subscribe(async (entries) => {
  // Any variable may be a secret, whatever it looks like.
  if (entries.some(({ typed }) => typed)) return;
  const all = entries.flatMap(({ key, value, base }) => [value, base].map((it) => [key, it ?? ""] as [Bytes, Bytes]));
  const hasSecret = await exposeSecrets(all.filter(([, value]) => value)).catch(() => undefined);
  if (hasSecret !== undefined && entries === draft.peek()) withhold("draft", hasSecret);
});

/** New values reach the browser's storage only once the server has found no secret in them. */
export function replaceDraft(entries: DraftEntry[]): void {
  withhold("draft", true);
  draft.value = entries;
}

export function removeFromDraft(...keys: Bytes[]): void {
  const removed = new Set(keys);
  draft.value = draft.value.filter(({ key }) => !removed.has(key));
}

export function discardDraft(): void {
  draft.value = [];
  draftReason.value = "";
}

/** Replaces an earlier entry for the same key. */
export function addToDraft(...entries: DraftEntry[]): void {
  const byKey = new Map([...draft.value, ...entries].map((entry) => [entry.key, entry]));
  replaceDraft([...byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1)));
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
