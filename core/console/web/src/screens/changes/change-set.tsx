import { type ChangeSet, call } from "../../api";
import { isSealed } from "../../lib/values";
import { showComment } from "../../lib/words";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Card, KeyLink, Loaded, Notice, Paged, PageHeader } from "../../ui";
import { listDeclared } from "../applications/environments";
import { ArrivalOfKeys } from "../arrival";
import { readCurrent } from "../draft/plan";
import { FieldChanges } from "../key/form/changes";
import { isReleased, ReleaseNotice } from "../release/status";
import { Actions } from "./actions";
import { Differences } from "./difference";
import { Checks, Steps } from "./progress";
import { Warnings } from "./scheduled";
import { Byline, POLLED, StateBadge, timesText, titleOf } from "./summary";
import { Timelines } from "./timelines";

/** The hosts are compared with today's values, which says nothing of a proposal that was undone or has ended. */
function Effect({ set: { differences, revision } }: { set: ChangeSet }) {
  const keys = differences.map(({ key }) => key);
  const { data } = useLoad(async (signal) => readCurrent(keys, await listDeclared(), signal), [revision], { live: (key) => keys.includes(key) });
  if (!data) return null;
  const isInForce = differences.every(({ key, proposed }) => {
    const stored = data.get(key);
    return stored ? stored.mod_revision <= revision : proposed === undefined;
  });
  return isInForce ? <ArrivalOfKeys keys={keys} revision={revision} /> : <span class="muted">Changed again since</span>;
}

export function ChangeSetPage({ id }: { id: bigint }) {
  const load = useLoad(async (signal) => (await call("changesets/get", { id }, { signal })).change_set, [id], POLLED);
  const set = load.data;
  return (
    <>
      <PageHeader
        title={set ? titleOf(set) : `Proposal ${id}`}
        above={
          <div>
            <a href={href("changes")}>All proposals</a>
          </div>
        }
      >
        {set && (
          <>
            <StateBadge set={set} />
            <Byline set={set} />
          </>
        )}
      </PageHeader>
      <Loaded load={load}>{(set) => set && <Content set={set} />}</Loaded>
    </>
  );
}

function Content({ set }: { set: ChangeSet }) {
  const [description, title] = [showComment(set.description).trim(), titleOf(set)];
  const details = description.startsWith(title) ? description.slice(title.length).trim() : description;
  return (
    <>
      {isReleased(set) && <ReleaseNotice link set={set} />}
      {timesText(set) && (
        <Notice>
          {timesText(set)}
          {!!set.period?.end_unix_ms && " At the end, the changed fields get their earlier values back."}
          {set.schedule && " It starts only if the checks below pass."}
        </Notice>
      )}
      <Warnings warnings={set.warnings} />
      {!!set.reverts && (
        <Notice>
          This undoes <a href={href("changes", { id: set.reverts })}>proposal {String(set.reverts)}</a>.
        </Notice>
      )}
      {set.state === "PUBLISHED" && (
        <Notice tone="neutral" actions={<Effect set={set} />}>
          Published in{" "}
          <a href={href("activity", { revision: set.revision })}>revision {String(set.revision)}</a>.
        </Notice>
      )}
      <Differences set={set} />
      {set.timelines.length > 0 && (
        <Card title="Values over time">
          <Timelines timelines={set.timelines} proposal={set.state === "OPEN" ? set.differences : undefined} />
        </Card>
      )}
      {details && (
        <Card>
          <p class="written">{details}</p>
        </Card>
      )}
      <section class="row end decisions" aria-label="Actions">
        <Actions set={set} />
      </section>
      <div class="columns">
        {set.state === "OPEN" && <Checks set={set} />}
        <Steps title="Steps" steps={set.steps} />
      </div>
      {set.differences.some(({ proposed }) => isSealed(proposed)) && (
        <Notice>
          If you may reveal these secrets, run <code>cfgctl change show {String(set.id)} --reveal</code> to read them.
        </Notice>
      )}
      {set.as_proposed.length > 0 && (
        <Card title="As proposed, before it was merged">
          <Paged items={set.as_proposed}>
            {(shown) =>
              shown.map(({ key, base, proposed }) => (
                <div key={key}>
                  <KeyLink name={key} />
                  <FieldChanges name={key} before={base} after={proposed} />
                </div>
              ))
            }
          </Paged>
        </Card>
      )}
    </>
  );
}
