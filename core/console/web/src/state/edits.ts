// The unsaved edit of each key.
import { batch, signal } from "@preact/signals";
import type { Bytes } from "../lib/bytes";
import { draft } from "./draft";
import { storedSignal } from "./stored";

/** How an editor's text becomes a value. "compact" is JSON that is edited with indentation and stored without. */
export type Format = "compact" | "json" | "text" | "hex";

export interface Edit {
  key: Bytes;
  text: string;
  format: Format;
  /** The revision of the key at which the edit began, or 0 for a new key. */
  baseRevision: bigint;
  /** The stored value at that revision, for a merge with a later one. */
  base?: Bytes;
  /** What was typed into the form's fields for numbers and is no number, by JSON Pointer. It prevents saving. */
  invalid?: Record<string, string>;
  /** The text is sealed before it goes to the store, and never enters the browser's storage. */
  secret: boolean;
}

const plainEdits = storedSignal<Edit[]>("edits", []);
const secretEdits = signal<Edit[]>([]);
const likelySecrets = new Set<Bytes>();

const allEdits = () => [...plainEdits.value, ...secretEdits.value];

export const editedKeys = (): Bytes[] => allEdits().map(({ key }) => key);
export const hasUnsavedWork = (): boolean => draft.value.length + allEdits().length > 0;
export const editOf = (key: Bytes): Edit | undefined => allEdits().find((edit) => edit.key === key);

export function dropEdit(key: Bytes): void {
  for (const edits of [plainEdits, secretEdits]) edits.value = edits.value.filter((edit) => edit.key !== key);
}

export function keepEdit(edit: Edit): void {
  const edits = edit.secret || likelySecrets.has(edit.key) ? secretEdits : plainEdits;
  batch(() => {
    dropEdit(edit.key);
    edits.value = [...edits.value, edit];
  });
}

/** Takes a key's edits out of the browser's storage, because they look like a secret. */
export function keepOnlyInMemory(key: Bytes): void {
  likelySecrets.add(key);
  const edit = plainEdits.peek().find((each) => each.key === key);
  if (edit) keepEdit(edit);
}
