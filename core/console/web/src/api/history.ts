import { type Change, type ChangesRequest, type Init, stream } from ".";

export async function readChanges(request: Init<ChangesRequest>, signal?: AbortSignal): Promise<Change[]> {
  const batches: Change[][] = [];
  for await (const { changes } of stream("history/changes", request, { signal })) batches.push(changes);
  return batches.flat();
}
