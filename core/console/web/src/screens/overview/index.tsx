import { EMPTY } from "../../lib/bytes";
import { href } from "../../state/router";
import { identity, mayReadKeys } from "../../state/session";
import { Card, Empty, Icon, Loaded, PageHeader } from "../../ui";
import { Feed } from "../activity/feed";
import { useRevisions } from "../activity/revisions";
import { Applications } from "../applications/list";
import { Alarms } from "../cluster/alarms";
import { HostsCard } from "./hosts";
import { Proposals } from "./proposals";
import { Releases } from "./releases";
import "./overview.css";

const RECENT_REVISIONS = 6;

export default function Overview() {
  const { root } = identity.value;
  const create = root && (
    <a class="button" href={href("start")}>
      <Icon name="plus" />
      New application
    </a>
  );
  return (
    <>
      <PageHeader title="Applications" actions={create} />
      <Alarms />
      <Applications />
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
