import { call } from "../../api";
import { EMPTY } from "../../lib/bytes";
import { count } from "../../lib/format";
import { rangesBelow } from "../../lib/ranges";
import { draft } from "../../state/draft";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { identity, mayReadKeys } from "../../state/session";
import { Card, Empty, Loaded, Notice, PageHeader } from "../../ui";
import { Feed } from "../activity/feed";
import { useRevisions } from "../activity/revisions";
import { Alarms } from "../cluster/alarms";
import { HostsCard } from "./hosts";
import { Proposals } from "./proposals";
import { Releases } from "./releases";
import { Start } from "./start";
import "./overview.css";

const RECENT_REVISIONS = 6;

async function countKeys(signal: AbortSignal) {
  const ranges = rangesBelow(EMPTY, identity.value.readable);
  const parts = await Promise.all(ranges.map((range) => call("kv/range", { ...range, count_only: true }, { signal })));
  return { keys: parts.reduce((sum, part) => sum + part.count, 0n), revision: parts[0]?.header?.revision };
}

export default function Overview() {
  const { root } = identity.value;
  const size = useLoad(countKeys, [identity.value]).data;
  const drafted = draft.value.length;
  return (
    <>
      <PageHeader title="Overview">
        {size?.revision
          ? `${root ? "The store has" : "You may read"} ${count(size.keys, "key")} at revision ${size.revision}.`
          : "What needs your attention."}
      </PageHeader>
      <Alarms />
      {drafted > 0 && (
        <Notice
          actions={
            <a class="button small" href={href("changes", { view: "draft" })}>
              Open your draft
            </a>
          }
        >
          Your draft has {count(drafted, "change")} that you have not proposed yet.
        </Notice>
      )}
      {size?.keys === 0n && <Start />}
      <Releases />
      {mayReadKeys() && (
        <div class="overview">
          <div class="stack">
            <Proposals />
            {root && <HostsCard />}
          </div>
          <RecentChanges />
        </div>
      )}
    </>
  );
}

function RecentChanges() {
  return (
    <Card flush title="Recent changes" actions={<a href={href("activity")}>All activity</a>}>
      <Loaded load={useRevisions(EMPTY, {}, RECENT_REVISIONS)}>
        {(revisions) =>
          revisions.length ? (
            <Feed revisions={revisions} />
          ) : (
            <Empty icon="activity" title="No changes yet">
              Each change appears here at once, with its author and comment.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
