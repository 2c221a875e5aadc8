// The history names whoever has published a proposal. Its author and its approvers are in the proposal itself.
import { type Change, type ChangeSet, call } from "../../api";
import { authorName } from "../../lib/format";
import { createQueue } from "../../lib/queue";
import { useFirst } from "./use-first";

const inTurn = createQueue(2);

async function readProposal(id: bigint, revision: bigint, signal: AbortSignal): Promise<ChangeSet | null> {
  const { change_sets } = await inTurn(() => call("changesets/list", { before_id: id + 1n, limit: 1 }, { signal }));
  // Anybody may write a comment that names a proposal.
  return change_sets.find((set) => set.state === "PUBLISHED" && set.revision === revision) ?? null;
}

/** Returns the proposal that a change has published, null if none is known, and undefined while it loads. */
export function useProposal({ revision, comment }: Change): ChangeSet | null | undefined {
  const id = /^change set (\d{1,18})[:,]/.exec(comment)?.[1];
  const { data, error } = useFirst(async (signal) => (id ? readProposal(BigInt(id), revision, signal) : null), [id, revision]);
  return !id || error ? null : data;
}

/** Returns the author, followed by phrases such as "approved by lead". */
export function creditsOf(change: Change, proposal: ChangeSet | null | undefined): string[] {
  if (proposal === undefined) return ["…"];
  const publisher = authorName(change.author);
  if (!proposal) return [publisher];

  const { steps } = proposal;
  const author = authorName(steps[0]?.author);
  const approvers = new Set(steps.filter(({ kind, user }) => kind === "APPROVED" && user).map((step) => authorName(step.author)));
  const credits = [author];
  if (approvers.size) credits.push(`approved by ${[...approvers].join(" and ")}`);
  if (publisher !== author && !approvers.has(publisher)) credits.push(`published by ${publisher}`);
  return credits;
}

export function Authors({ change }: { change: Change }) {
  return <>{creditsOf(change, useProposal(change)).join(", ")}</>;
}
