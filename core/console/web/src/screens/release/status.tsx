// How other screens name a release and its state.
import { type ChangeSet, call, type ReleaseProgress, type ReleaseProgressVerdict } from "../../api";
import { inOwnWords } from "../../lib/words";
import { href } from "../../state/router";
import { Badge, Notice, type Tone } from "../../ui";
import { audienceOf } from "./plan";

export const releaseHref = (id: bigint): string => href("release", { id });

/** A change set that has or had a release. */
export type Released = ChangeSet & { release: ReleaseProgress };

export const isReleased = (set: ChangeSet | undefined): set is Released => !!set?.release;

/** Only this call has the counts and the verdict of the running step. */
export async function loadStatus(id: bigint, signal: AbortSignal, masked = false): Promise<Released> {
  const set = (await call("releases/status", { id }, { signal, masked })).change_set;
  if (!isReleased(set)) throw new Error(`Proposal ${id} has no release.`);
  return set;
}

const VERDICTS: Record<ReleaseProgressVerdict, [string, Tone]> = {
  NONE: ["No result yet", "neutral"],
  WAITING_FOR_TRAFFIC: ["Waiting for traffic", "warn"],
  WAITING_FOR_TIME: ["Observing", "info"],
  WAITING_FOR_HOSTS: ["Waiting for hosts", "warn"],
  PASSED: ["Passed", "good"],
  FAILED: ["Failed", "bad"],
};

export function VerdictBadge({ release }: { release: ReleaseProgress }) {
  const [label, tone] = VERDICTS[release.verdict] ?? VERDICTS.NONE;
  return <Badge tone={tone}>{label}</Badge>;
}

/** Returns, for example, "step 2 of 4, for 10% of the requests". */
export function positionOf({ steps, plan }: ReleaseProgress): string {
  return `step ${steps.length} of ${plan?.steps.length}, for ${audienceOf(steps.at(-1)?.target)}`;
}

/** Says how far a release is, or how and why it has ended. */
export function ReleaseNotice({ set: { id, state, release }, link }: { set: Released; link?: boolean }) {
  const action = link && (
    <a class="button small" href={releaseHref(id)}>
      Open the release
    </a>
  );
  if (state === "RELEASING") {
    return (
      <Notice actions={action}>
        The release is {release.paused ? "paused " : ""}at {positionOf(release)}. Its keys are locked until it ends.
      </Notice>
    );
  }
  const isWithdrawn = state === "WITHDRAWN";
  return (
    <Notice tone={isWithdrawn ? "warn" : "good"} actions={action}>
      <strong>
        {isWithdrawn
          ? `The release was undone at ${positionOf(release)}. No stored key has changed.`
          : "The release is complete, and the change is published."}
      </strong>
      <p>{inOwnWords(release.reason)}</p>
    </Notice>
  );
}
