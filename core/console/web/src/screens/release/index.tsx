import { useRef } from "preact/hooks";
import { call } from "../../api";
import { useAction, useLoad } from "../../state/load";
import { href, parseInteger, route } from "../../state/router";
import { Card, Empty, ErrorNotice, Loaded, PageHeader } from "../../ui";
import { Steps } from "../changes/progress";
import { Byline, StateBadge, titleOf } from "../changes/summary";
import { Actions } from "./actions";
import { Charts } from "./charts";
import { Counts } from "./counts";
import { Judge } from "./judge";
import { type Sample, withSample } from "./samples";
import { loadStatus, type Released, ReleaseNotice } from "./status";
import { PlanSteps } from "./steps";
import "./release.css";

/** Hosts report as often while a release runs. */
const POLL_MS = 1000;

interface Observed {
  set: Released;
  /** Empty if the release had ended before the page was opened. */
  samples: Sample[];
}

export default function Release() {
  const id = parseInteger(route.value.query.id);
  if (id !== undefined) return <ReleasePage key={String(id)} id={id} />;
  return (
    <>
      <PageHeader title="Release" />
      <Card>
        <Empty icon="changes" title="No release selected">
          Choose one from the <a href={href("changes")}>proposals</a>.
        </Empty>
      </Card>
    </>
  );
}

function useRelease(id: bigint) {
  const last = useRef<Observed | undefined>(undefined);
  async function observe(signal: AbortSignal): Promise<Observed> {
    // An ended release does not change.
    if (last.current && last.current.set.state !== "RELEASING") return last.current;
    const set = await loadStatus(id, signal);
    const [earlier, hasEnded] = [last.current?.samples ?? [], set.state !== "RELEASING"];
    const samples =
      hasEnded && !earlier.length ? [] : withSample(earlier, set.release.steps, Date.now() / 1000, hasEnded);
    last.current = { set, samples };
    return last.current;
  }
  return useLoad(observe, [id], { live: false, pollMs: POLL_MS });
}

function ReleasePage({ id }: { id: bigint }) {
  const load = useRelease(id);
  const pause = useAction((resume: boolean) => call("releases/pause", { id, resume }));
  const set = load.data?.set;
  return (
    <>
      <PageHeader
        title={set ? `Canary release: ${titleOf(set)}` : `Release ${id}`}
        above={
          <div>
            <a href={href("changes", { id })}>Proposal {String(id)}</a>
          </div>
        }
        actions={set && <Actions set={set} pause={pause} />}
      >
        {set && (
          <>
            <StateBadge set={set} />
            <Byline set={set} />
          </>
        )}
      </PageHeader>
      <ErrorNotice error={pause.error} />
      <Loaded load={load}>
        {({ set, samples }) => (
          <>
            {set.state !== "RELEASING" && <ReleaseNotice set={set} />}
            <div class="columns">
              <PlanSteps set={set} />
              <Judge set={set} />
            </div>
            {samples.length > 0 && <Charts samples={samples} />}
            <div class="release-record">
              <Counts steps={set.release.steps} />
              <Steps title="Decisions" steps={set.steps} />
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}
