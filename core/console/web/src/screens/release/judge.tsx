import { count, formatPercent } from "../../lib/format";
import { Card } from "../../ui";
import { Meter } from "./meter";
import { hasLot, showDuration } from "./plan";
import { type Released, VerdictBadge } from "./status";

const ENOUGH_EVIDENCE = 1000;

/** Each bad request multiplies the evidence, so the bar is logarithmic. It begins at 1, where every release begins. */
function Evidence({ label, evidence }: { label: string; evidence: number }) {
  const part = Math.log(evidence) / Math.log(ENOUGH_EVIDENCE);
  const percent = Math.floor(100 * part);
  return (
    <Meter danger label={label} part={part}>
      {percent >= 100 ? "Threshold for undoing reached" : percent > 0 ? `${percent}% of the threshold for undoing` : "None"}
    </Meter>
  );
}

export function Judge({ set: { state, release } }: { set: Released }) {
  const { plan, steps, reason, hosts } = release;
  const isRunning = state === "RELEASING";
  // The reason changes every second, so only the verdict is read aloud.
  const verdict = isRunning && (
    <span aria-live="polite">
      <VerdictBadge release={release} />
    </span>
  );
  return (
    <Card title="Canary analysis" actions={verdict}>
      {isRunning && <p class="release-reason">{reason}</p>}
      <Evidence label="Evidence that the canary fails more" evidence={release.evidence_of_failures} />
      <Evidence label="Evidence that the canary is slower" evidence={release.evidence_of_slowness} />
      <small>
        The release is undone automatically when a bar is full. It is also undone when at least 20 requests and more
        than {formatPercent(100 * (plan?.max_errors ?? 0))} of the canary or the baseline fail within a minute, unless
        the change fixes those failures. A request counts as slow after {showDuration(Number(plan?.slow_ms))}.
        {plan?.compare_responses
          ? " Clearly different responses undo the release too."
          : " Different responses do not undo the release."}
        {isRunning &&
          !hasLot(steps.at(-1)?.target) &&
          " This step adds no evidence, because its requests are not assigned at random."}
        {steps.at(-1)?.target.startsWith("users:") && " The evidence covers only this step, and counts each user once."}
        {isRunning && ` So far, ${count(hosts, "host has", "hosts have")} reported requests in this step.`}
      </small>
    </Card>
  );
}
