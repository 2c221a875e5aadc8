import { useState } from "preact/hooks";
import type { Change } from "../../api";
import { readChanges, versionsOf } from "../../api/history";
import type { Bytes } from "../../lib/bytes";
import { authorName } from "../../lib/format";
import { showComment } from "../../lib/words";
import { useAction, useLoad } from "../../state/load";
import { href, keyHref, parseInteger, route, setQuery } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, FlagWords, Loaded, Notice, Select, Time, Value } from "../../ui";
import { showWithZone } from "../../ui/time";
import { Authors } from "../activity/authors";
import { TemporaryValues } from "../changes/scheduled";
import { draftAndReview } from "../draft/typed";
import { Revisions } from "../keys/revisions";
import { FieldChanges } from "./form/changes";
import { entryFor, type Subject } from "./subject";

const PAGE_CHANGES = 100n;

export function History({ subject }: { subject: Subject }) {
  const { key } = subject;
  const { query } = route.value;
  const [limit, setLimit] = useState(PAGE_CHANGES);
  const restore = useAction(({ value, time_unix_ms }: Change) =>
    draftAndReview([{ ...entryFor(subject), value, isUndo: true }], `Return to the value of ${showWithZone(time_unix_ms)}`),
  );
  const request = { key, descending: true, keys_only: true, limit: limit + 1n };
  const load = useLoad((signal) => readChanges(request, signal), [limit], { live: (changed) => changed === key });
  const address = (revision: bigint) => keyHref(key, { tab: "history", revision, layers: query.layers });

  function content(changes: Change[]) {
    if (!changes[0]) {
      return (
        <Card>
          <Empty icon="activity" title="No history">
            Keys with a TTL or lease have none, and the retention rules limit how long changes are kept.
          </Empty>
        </Card>
      );
    }
    const revision = parseInteger(query.revision) || changes[0].revision;
    const older = changes.length > limit && (
      <Button small onClick={() => setLimit(2n * limit)}>
        Load older
      </Button>
    );
    return (
      <div class="with-revisions">
        <Card flush title="Versions" actions={older}>
          <Revisions changes={changes} current={revision} href={address} />
        </Card>
        <Comparison subject={subject} revision={revision} changes={changes} onRestore={restore.run} />
      </div>
    );
  }
  return (
    <>
      <ErrorNotice error={restore.error} />
      <Loaded load={load}>{content}</Loaded>
    </>
  );
}

async function changeAt(key: Bytes, revision: bigint, signal: AbortSignal): Promise<Change> {
  const [change] = await readChanges({ key, from_revision: revision, to_revision: revision }, signal);
  if (!change) throw new Error(`The history has no change of this key at revision ${revision}. Choose another.`);
  return change;
}

interface ComparisonProps {
  subject: Subject;
  revision: bigint;
  changes: Change[];
  onRestore: (change: Change) => void;
}

function Comparison({ subject: { key, stored }, revision, changes, onRestore }: ComparisonProps) {
  const from = parseInteger(route.value.query.from);
  const load = useLoad(
    (signal) => Promise.all([changeAt(key, revision, signal), from ? changeAt(key, from, signal) : undefined]),
    [revision, from],
    { live: false },
  );
  const shown = load.data?.[0];
  const restore = shown?.kind === "PUT" && shown.value !== stored?.value && mayWrite(key) && (
    <Button small icon="undo" onClick={() => onRestore(shown)}>
      Undo later changes…
    </Button>
  );
  const others = changes.map((each): [string, string] => [
    String(each.revision),
    `${showWithZone(each.time_unix_ms)} · ${showComment(each.comment).slice(0, 60) || authorName(each.author)}`,
  ]);
  return (
    <Card title={shown ? <>Change by <Authors change={shown} /></> : "Change"} actions={restore}>
      {restore && <TemporaryValues keys={{ key }} revision={revision} />}
      <Select
        label="Compare with"
        value={String(from ?? "")}
        options={[["", "The version before it"], ...others]}
        onChange={(from) => setQuery({ revision, from })}
      />
      <Loaded load={load}>
        {([change, other]) => {
          const [before, after] = versionsOf(change);
          const pruned = !other && before === undefined && change.version !== 1n;
          return (
            <>
              {pruned && <Notice>The version before this one is no longer kept.</Notice>}
              {pruned ? (
                <FlagWords name={key} after={after}>
                  <Value name={key} value={after} />
                </FlagWords>
              ) : (
                <FieldChanges name={key} before={other ? versionsOf(other)[1] : before} after={after} />
              )}
              <small>
                <Time exact unixMs={change.time_unix_ms} /> ·{" "}
                <a href={href("activity", { revision })}>All changes of revision {revision}</a>
              </small>
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}
