// Every edit enters the draft as it is typed, whichever screen makes it. It stays in this tab until it is saved or proposed.
import { computed, signal } from "@preact/signals";
import type { Base } from "../api";
import { exposeSecrets } from "../api/documents";
import type { TypedValue } from "../api/variables";
import type { Bytes } from "../lib/bytes";
import { storedSignal, withhold } from "./stored";

const SECRET_CHECK_DELAY_MS = 200;
const TYPING_PAUSE_MS = 200;

/** How an editor's text becomes a value. "compact" is JSON that is edited with indentation and stored without. */
export type Format = "compact" | "json" | "text" | "hex";

/** A flag or a setting as its editor shows it. */
export interface Edit {
  text: string;
  format: Format;
  /** What was typed into the form's fields for numbers and is no number, by JSON Pointer. */
  invalid?: Record<string, string>;
}

/** An entry with neither `value` nor `typed` deletes its key. */
export interface DraftEntry {
  key: Bytes;
  /** A variable has this only for a secret that is encrypted already, whose text the browser does not know. */
  value?: Bytes;
  /** The new value of a variable, which the server encrypts when it is saved. */
  typed?: TypedValue;
  /** The text from which an editor has made `value`. */
  edit?: Edit;
  /** Why that text cannot be saved. */
  problem?: string;
  /** `value` is the plain text of a keyring's secret, and is sealed before it goes to the store. */
  secret?: boolean;
  /** The stored value at which the edit began. */
  base?: Bytes;
  /** 0 if the key did not exist. */
  baseRevision: bigint;
  /** Further keys that must be unchanged at the proposal, such as the lists that a promotion has honoured. */
  conditions?: Base[];
  /** The value is one that the key has had before. */
  isUndo?: boolean;
}

/** An editor's text belongs to the earlier value. */
export const withValue = (entry: DraftEntry, value?: Bytes): DraftEntry => ({ ...entry, value, edit: undefined, problem: undefined, isUndo: undefined });

export const isDeletion = ({ value, typed }: DraftEntry): boolean => value === undefined && !typed;

/** Sorted by key. */
export const draft = storedSignal<DraftEntry[]>("draft", []);
export const draftByKey = computed(() => new Map(draft.value.map((entry) => [entry.key, entry])));
export const draftReason = storedSignal<string>("draft-description", "");

export const isReviewing = signal(false);
addEventListener("hashchange", () => (isReviewing.value = false));
export const hasUnsavedWork = (): boolean => draft.value.length > 0;

// Logging out ends all tabs, so each leaves a mark while it has a draft.
const MARK = "draft in tab ";
const ownMark = MARK + Math.random();
const mark = (hasDraft: boolean) => (hasDraft ? localStorage.setItem(ownMark, "") : localStorage.removeItem(ownMark));
computed(hasUnsavedWork).subscribe(mark);
addEventListener("pagehide", () => mark(false));
addEventListener("pageshow", () => mark(hasUnsavedWork()));
export const marksOfDrafts = (): string[] => Object.keys(localStorage).filter((name) => name.startsWith(MARK));

/** Each keystroke that has not entered the draft yet has a function here, which ends its wait. */
const pauses = new Set<() => void>();

/** While the user types in a long text, the draft is about to be replaced. A costly check of it waits for this. */
export async function endOfTyping(signal: AbortSignal): Promise<void> {
  while (pauses.size && !signal.aborted) await new Promise((resume) => setTimeout(resume, TYPING_PAUSE_MS));
}

/** The entries in which the server has last found no secret, by key. An edit leaves most of their values as they are. */
let harmless = new Map<Bytes, DraftEntry>();

function uncheckedValues({ key, value, base }: DraftEntry): [Bytes, Bytes][] {
  const known = harmless.get(key);
  return [value, base].flatMap((each): [Bytes, Bytes][] => (each && each !== known?.value && each !== known?.base ? [[key, each]] : []));
}

// All of the draft is withheld, because a part that survived a reload could be proposed by mistake.
async function storeUnlessSecret(entries: DraftEntry[], signal: AbortSignal): Promise<void> {
  await endOfTyping(signal);
  if (signal.aborted) return;

  const hasSecret = await exposeSecrets(entries.flatMap(uncheckedValues), signal).catch(() => undefined);
  if (hasSecret === false) harmless = new Map(entries.map((entry) => [entry.key, entry]));
  if (hasSecret !== undefined && entries === draft.peek()) withhold("draft", hasSecret);
}

let secretCheck = new AbortController();
draft.subscribe((entries) => {
  secretCheck.abort();
  secretCheck = new AbortController();
  if (!entries.length) isReviewing.value = false;
  // Any variable may be a secret, whatever it looks like.
  if (entries.some(({ typed, secret }) => typed || secret)) return;
  setTimeout(storeUnlessSecret, entries.length ? SECRET_CHECK_DELAY_MS : 0, entries, secretCheck.signal);
});

/** Ends once the edits that need the server's answer have entered the draft. */
let runningEdits: Promise<unknown> = Promise.resolve();

/** Makes saving wait for such an edit. */
export function whileEditing<T>(edit: Promise<T>): Promise<T> {
  runningEdits = Promise.allSettled([runningEdits, edit]).then(() => {});
  return edit;
}

/** An editor of a long text waits for this before it changes the draft. Saving ends the wait. */
export function pauseInTyping(): Promise<void> {
  return new Promise((resume) => {
    function end() {
      pauses.delete(end);
      resume();
    }
    pauses.add(end);
    setTimeout(end, TYPING_PAUSE_MS);
  });
}

/** Ends once the draft has all that the user has typed. */
export function finishEdits(): Promise<unknown> {
  for (const end of pauses) end();
  return runningEdits;
}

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
