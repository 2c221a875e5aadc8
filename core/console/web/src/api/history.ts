import { type Change, type ChangesRequest, type Init, stream } from ".";
import type { Bytes } from "../lib/bytes";

export async function readChanges(request: Init<ChangesRequest>, signal?: AbortSignal, masked = false): Promise<Change[]> {
  const batches: Change[][] = [];
  for await (const { changes } of stream("history/changes", request, { signal, masked })) batches.push(changes);
  return batches.flat();
}

export async function withValues({ key, revision }: Change, signal?: AbortSignal, masked = false): Promise<Change> {
  const [change] = await readChanges({ key, from_revision: revision, to_revision: revision }, signal, masked);
  if (!change) throw new Error("The history no longer has this change.");
  return change;
}

/** Undefined means that the key does not exist. */
export type Versions = [before: Bytes | undefined, after: Bytes | undefined];

export const versionsOf = (change: Change): Versions => [
  change.has_previous_value ? change.previous_value : undefined,
  change.kind === "DELETE" ? undefined : change.value,
];
