import { call } from "../../api";
import { inOwnWords } from "../../lib/words";
import { useLoad } from "../../state/load";
import { Card, Loaded } from "../../ui";
import { POLLED, StateBadge, titleOf } from "../changes/summary";
import { loadStatus, positionOf, type Released, releaseHref, VerdictBadge } from "../release/status";

/** A store runs at most eight releases at once. */
async function readRunning(signal: AbortSignal): Promise<Released[]> {
  const { change_sets } = await call("changesets/list", { states: ["RELEASING"] }, { signal });
  const sets = await Promise.all(change_sets.map(({ id }) => loadStatus(id, signal, true)));
  return sets.filter(({ state }) => state === "RELEASING");
}

/** Shows nothing while no release runs. The card of the proposals reports it if change sets cannot be listed at all. */
export function Releases() {
  const load = useLoad(readRunning, [], POLLED);
  if (!load.data?.length) return null;
  return (
    <Card flush title="Canary releases">
      <Loaded load={load}>
        {(sets) => (
          <ul class="entries">
            {sets.map((set) => (
              <li key={String(set.id)} class="row">
                <div class="entry-text">
                  <a class="entry-title" href={releaseHref(set.id)}>
                    {titleOf(set)}
                  </a>
                  <small>
                    #{String(set.id)} is at {positionOf(set.release)}. {inOwnWords(set.release.reason)}
                  </small>
                </div>
                {set.release.paused && <StateBadge set={set} />}
                <VerdictBadge release={set.release} />
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </Card>
  );
}
