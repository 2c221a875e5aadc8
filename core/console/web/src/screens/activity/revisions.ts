// The history of a range needs the right to read all of it, so each readable range has its own call.
import type { Change, ChangesRequest, Init } from "../../api";
import { readChanges } from "../../api/history";
import { type Bytes, contains, type Range } from "../../lib/bytes";
import { rangesBelow } from "../../lib/ranges";
import { type Load, useLoad } from "../../state/load";
import { identity } from "../../state/session";

const CHANGES_PER_CALL = 200;

export interface Revision {
  /** They share their revision, time, author and comment. */
  changes: [Change, ...Change[]];
  /** Whether the revision may have further changes. */
  cut: boolean;
}

type Filter = Pick<Init<ChangesRequest>, "author" | "from_time_unix_ms" | "to_time_unix_ms" | "from_revision" | "to_revision">;

/** Returns the newest revisions of one range. The rest of a large revision is skipped, so that it hides no older one. */
async function readRange(request: Filter & Range, wanted: number, signal: AbortSignal): Promise<Revision[]> {
  const found: Revision[] = [];
  let { to_revision } = request;
  while (found.length < wanted && (to_revision ?? Infinity) >= (request.from_revision ?? 1n)) {
    const changes = await readChanges(
      { ...request, to_revision, descending: true, keys_only: true, limit: BigInt(CHANGES_PER_CALL) },
      signal,
    );
    const batch = merge(changes.map((change) => ({ changes: [change], cut: false })));
    const last = changes.length === CHANGES_PER_CALL && batch.pop();
    found.push(...batch);
    if (!last) break;
    to_revision = last.changes[0].revision;
    if (!batch.length) {
      found.push({ ...last, cut: true });
      to_revision--;
    }
  }
  return found;
}

/** Joins the parts of each revision, and puts the newest revision first. */
function merge(parts: Revision[]): Revision[] {
  const merged: Revision[] = [];
  for (const part of parts.sort((a, b) => Number(b.changes[0].revision - a.changes[0].revision))) {
    const last = merged.at(-1);
    if (last?.changes[0].revision === part.changes[0].revision) {
      last.changes.push(...part.changes);
      last.cut ||= part.cut;
    } else merged.push(part);
  }
  for (const { changes } of merged) changes.sort((a, b) => (a.key < b.key ? -1 : 1));
  return merged;
}

/** Follows the newest revisions that changed a readable key below a prefix. Those in `anyAuthor` need not have the filter's author. */
export function useRevisions(prefix: Bytes, filter: Filter, wanted: number, anyAuthor: bigint[] = []): Load<Revision[]> {
  const ranges = rangesBelow(prefix, identity.value.readable);
  async function read(signal: AbortSignal) {
    const newest = anyAuthor.filter((revision) => revision <= (filter.to_revision ?? revision)).sort((a, b) => Number(b - a)).slice(0, wanted);
    const filters = [filter, ...newest.map((revision) => ({ ...filter, author: "", from_revision: revision, to_revision: revision }))];
    const parts = await Promise.all(filters.flatMap((part) => ranges.map((range) => readRange({ ...part, ...range }, wanted, signal))));
    return merge(parts.flat()).slice(0, wanted);
  }
  const live = (key: Bytes) => !filter.to_revision && ranges.some((range) => contains(range, key));
  return useLoad(read, [prefix, identity.value, anyAuthor.join(), ...Object.values(filter)], { live });
}
