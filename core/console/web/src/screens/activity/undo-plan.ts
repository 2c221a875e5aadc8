// Turns revisions into the edits that take them back.
import type { Change, KeyValue } from "../../api";
import { readChanges, versionsOf, withValues } from "../../api/history";
import { isMasked } from "../../api/secrets";
import { readVariables, type TypedValue } from "../../api/variables";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { rangesBelow } from "../../lib/ranges";
import { isSealed } from "../../lib/values";
import type { DraftEntry } from "../../state/draft";
import { identity } from "../../state/session";
import { environmentOf, listDeclared } from "../applications/environments";
import { labelOf } from "../changes/key-title";
import { readCurrent } from "../draft/plan";
import { withoutChange } from "./undo-fields";

const MAX_KEYS = 1000;

/** One key of a change, or one field of that key. */
export interface Part {
  key: Bytes;
  path?: string[];
}

export interface Reversal {
  entry: DraftEntry;
  revision: bigint;
  replacesLater: boolean;
}

export const knowsPast = (change: Change): boolean => change.has_previous_value || change.version === 1n;

/** Returns the changes that the user may read, with masked values. */
export async function readRevisions(revisions: bigint[], signal: AbortSignal): Promise<Change[]> {
  const ranges = rangesBelow(EMPTY, identity.value.readable);
  const requests = revisions.flatMap((revision) =>
    ranges.map((range) => ({ ...range, from_revision: revision, to_revision: revision, limit: BigInt(MAX_KEYS + 1) })),
  );
  const changes = (await Promise.all(requests.map((request) => readChanges(request, signal, true)))).flat();
  if (!changes.length) throw new Error("The history no longer has this change.");
  return changes;
}

async function reverseVariable(change: Change, current: KeyValue | undefined, signal: AbortSignal): Promise<Reversal | undefined> {
  const { key, revision } = change;
  const [earlier] = versionsOf(change);
  const isHidden = isMasked(earlier);
  if (earlier === current?.value && !isHidden) return;
  const entry = { key, baseRevision: current?.mod_revision ?? 0n };
  const replacesLater = entry.baseRevision !== (change.kind === "DELETE" ? 0n : revision);
  // An earlier secret is put back without being read.
  if (earlier === undefined || isSealed(earlier)) return { entry: { ...entry, value: earlier }, revision, replacesLater };
  const [variable] = await readVariables([isHidden ? (await withValues(change, signal)).previous_value : earlier]);
  if (variable?.template === undefined) throw new Error(`The history no longer has the earlier value of ${labelOf(key)}.`);
  const typed: TypedValue = { text: variable.template, syntax: "template", secrecy: isSealed(current?.value) ? "SECRET" : "PLAIN", isHidden };
  return { entry: { ...entry, typed }, revision, replacesLater };
}

async function reverseKey(change: Change, current: KeyValue | undefined, path: string[], signal: AbortSignal): Promise<Reversal | undefined> {
  const { key, revision } = change;
  // Undoing a field edits its document, which needs all of it.
  const versions = versionsOf(await withValues(change, signal));
  const { value, isUndone, replacesLater } = await withoutChange(key, current?.value, versions, path, signal);
  if (!isUndone) return { entry: { key, value, base: current?.value, baseRevision: current?.mod_revision ?? 0n }, revision, replacesLater };
}

/** Leaves out what has its earlier value already. */
export async function planUndo(all: Change[], only: Part | undefined, signal: AbortSignal): Promise<Reversal[]> {
  const changes = all.filter(({ key }) => !only || key === only.key);
  if (changes.length > MAX_KEYS) throw new Error("This change has too many keys for the console. See `cfgctl rollback --help`.");
  if (all.some(({ key }) => key.endsWith("/env/"))) throw new Error("This change has created or deleted an environment, which cannot be undone here.");
  const lost = changes.find((change) => !knowsPast(change));
  if (lost) throw new Error(`The history no longer has the earlier value of ${labelOf(lost.key)}.`);
  const declared = await listDeclared();
  const stored = await readCurrent(changes.map(({ key }) => key), declared, signal);
  const reversals: Reversal[] = [];
  for (const change of changes) {
    const current = stored.get(change.key);
    const reversal = environmentOf(change.key, declared)
      ? await reverseVariable(change, current, signal)
      : await reverseKey(change, current, only?.path ?? [], signal);
    if (reversal) reversals.push(reversal);
  }
  return reversals;
}
