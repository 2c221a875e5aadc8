import { formatNumber } from "../../lib/format";
import { Card, Icon, Time, type Tone } from "../../ui";
import { Meter } from "./meter";
import { audienceOf, showDuration } from "./plan";
import type { Released } from "./status";

/** The whole plan, with what the running step still needs. */
export function PlanSteps({ set }: { set: Released }) {
  const { state, release } = set;
  const { plan, paused } = release;
  const mode = plan?.manual ? "Advances manually" : paused ? "Paused" : "Advances automatically";
  return (
    <Card title="Plan" actions={state === "RELEASING" && <small>{mode}</small>}>
      <ol class="progress" aria-label="Plan">
        {plan?.steps.map((target, at) => (
          <PlanStep key={`${at} ${target}`} set={set} at={at} />
        ))}
        <li>
          <span class={`progress-mark tone-${state === "PUBLISHED" ? "good" : "neutral"}`}>
            <Icon name={state === "PUBLISHED" ? "check" : "changes"} />
          </span>
          <div class={state === "PUBLISHED" ? undefined : "muted"}>
            Publication{" "}
            {state === "PUBLISHED" && (
              <small>
                · <Time unixMs={set.steps.at(-1)?.time_unix_ms ?? 0} />
              </small>
            )}
          </div>
        </li>
      </ol>
    </Card>
  );
}

/** Returns the time from a step's beginning to its end or to now, in whole seconds. */
function lengthMs({ state, release, steps: record }: Released, at: number): number {
  const endOfLast = state === "RELEASING" ? Date.now() : record.at(-1)?.time_unix_ms;
  const ms = Number(release.steps[at + 1]?.began_unix_ms ?? endOfLast) - Number(release.steps[at]?.began_unix_ms);
  return Math.max(0, 1000 * Math.floor(ms / 1000));
}

function PlanStep({ set, at }: { set: Released; at: number }) {
  const { plan, steps } = set.release;
  const step = steps[at];
  const state = at === steps.length - 1 ? set.state : undefined;
  const [isRunning, isWithdrawn] = [state === "RELEASING", state === "WITHDRAWN"];
  const tone: Tone = !step ? "neutral" : isRunning ? "info" : isWithdrawn ? "bad" : "good";
  const audience = audienceOf(plan?.steps[at]).replace(/^./, (letter) => letter.toUpperCase());
  const [waitMs, needed] = [Number(plan?.wait_ms), Number(plan?.min_requests)];
  const requests = Number(step?.canary?.requests ?? 0);
  return (
    <li aria-current={isRunning ? "step" : undefined}>
      <span class={`progress-mark tone-${tone}`}>
        {step && !isRunning ? <Icon name={isWithdrawn ? "undo" : "check"} /> : at + 1}
      </span>
      <div class="grow release-step">
        <div class={step ? undefined : "muted"}>
          {isRunning ? <strong>{audience}</strong> : audience}{" "}
          {step && !isRunning && (
            <small>
              · {isWithdrawn ? "undone" : "ended"} after {showDuration(lengthMs(set, at))}
            </small>
          )}
        </div>
        {isRunning && waitMs > 0 && (
          <Meter label="Time" part={lengthMs(set, at) / waitMs}>
            {`${showDuration(lengthMs(set, at))} of ${showDuration(waitMs)}`}
          </Meter>
        )}
        {isRunning && (
          <Meter label="Canary requests" part={requests / needed}>
            {`${formatNumber(requests)} of ${formatNumber(needed)}`}
          </Meter>
        )}
      </div>
    </li>
  );
}
