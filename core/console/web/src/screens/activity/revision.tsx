import { useRef } from "preact/hooks";
import type { Change } from "../../api";
import { readChanges, versionsOf } from "../../api/history";
import { parseKey } from "../../lib/bytes";
import { rangesBelow } from "../../lib/ranges";
import { showComment } from "../../lib/words";
import { refresh } from "../../state/live";
import { useLoad } from "../../state/load";
import { href, keyHref } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, Empty, FlagWords, Loaded, Notice, PageHeader, Value } from "../../ui";
import { EffectBadge } from "../changes/difference";
import { KeyTitle, labelOf, useNaming } from "../changes/key-title";
import { FieldChanges } from "../key/form/changes";
import { Origin } from "./feed";
import { Undo } from "./key-rows";
import { knowsPast } from "./undo-plan";

const FIRST_CHANGES = 25;

export function RevisionPage({ revision, prefix }: { revision: bigint; prefix: string }) {
  // As a dependency of the load, a higher limit would empty the page and lose the reader's place.
  const limit = useRef(FIRST_CHANGES);
  async function read(signal: AbortSignal) {
    const wanted = limit.current;
    const request = { from_revision: revision, to_revision: revision, limit: BigInt(wanted + 1) };
    const ranges = rangesBelow(parseKey(prefix), identity.value.readable);
    const found = (await Promise.all(ranges.map((range) => readChanges({ ...request, ...range }, signal, true)))).flat();
    return { changes: found.slice(0, wanted), more: found.length > wanted };
  }
  function showMore() {
    limit.current *= 3;
    refresh();
  }
  const load = useLoad(read, [prefix, identity.value], { live: false });
  const declared = useNaming().data?.declared;
  const first = load.data?.changes[0];
  return (
    <>
      <PageHeader
        title={`Revision ${revision}`}
        above={
          <div>
            <a href={href("activity")}>All activity</a>
          </div>
        }
      >
        {first && <Origin exact change={first} />}
      </PageHeader>
      {prefix && (
        <Notice>
          You see only the changes of {labelOf(parseKey(prefix), declared)}. <a href={href("activity", { revision })}>Show all keys</a>
        </Notice>
      )}
      {first?.comment && (
        <Card>
          <p>{showComment(first.comment)}</p>
        </Card>
      )}
      <Loaded load={load}>
        {({ changes }) =>
          changes.length ? (
            changes.map((change) => <ChangeCard key={change.key} change={change} />)
          ) : (
            <Card>
              <Empty icon="activity" title="Nothing to show">
                This revision changed no key that you may read, or the history does not have it.
              </Empty>
            </Card>
          )
        }
      </Loaded>
      {load.data?.more && <Button onClick={showMore}>Show more keys</Button>}
    </>
  );
}

function ChangeCard({ change }: { change: Change }) {
  const [before, after] = versionsOf(change);
  const naming = useNaming().data;
  const title = (
    <KeyTitle name={change.key}>
      <EffectBadge created={change.version === 1n} deleted={after === undefined} />
    </KeyTitle>
  );
  const actions = (
    <>
      <a class="button small" href={keyHref(change.key, { tab: "history" })}>
        History
      </a>
      {naming && knowsPast(change) && <Undo change={change} naming={naming} />}
    </>
  );
  return (
    <Card flush title={title} actions={actions}>
      {knowsPast(change) ? (
        <FieldChanges name={change.key} before={before} after={after} />
      ) : (
        <>
          <Notice tone="neutral">The history no longer has the previous value.</Notice>
          <FlagWords name={change.key} after={after}>
            <Value name={change.key} value={after} />
          </FlagWords>
        </>
      )}
    </Card>
  );
}
