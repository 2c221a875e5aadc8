import { type ChangeSetState, call } from "../../api";
import { useLoad } from "../../state/load";
import { href, parseInteger, route } from "../../state/router";
import { identity } from "../../state/session";
import { Card, Empty, Loaded, PageHeader, Tabs } from "../../ui";
import { Pager } from "../activity/pager";
import { ChangeSetRows, POLLED } from "./summary";

const PAGE_SIZE = 25;
const TABS = ["Open", "Scheduled", "Releasing", "Published", "Withdrawn", "Rejected", "Discarded", "All"];
const NONE: Record<string, string> = {
  All: "No proposals",
  Releasing: "Nothing is being released",
  Withdrawn: "No release was undone",
};

export function ListPage() {
  const { query } = route.value;
  const tab = TABS.find((label) => label.toLowerCase() === query.state) ?? "Open";
  const scheduled = tab === "Scheduled";
  const states = tab === "All" ? [] : [(scheduled ? "OPEN" : tab.toUpperCase()) as ChangeSetState];
  const request = { states, scheduled, before_id: parseInteger(query.before), limit: PAGE_SIZE };
  const load = useLoad((signal) => call("changesets/list", request, { signal }), [tab, query.before], POLLED);
  const draftLink = identity.value.writable.length > 0 && (
    <a class="button" href={href("changes", { view: "draft" })}>
      Open your draft
    </a>
  );
  const tabs = TABS.map((label) => ({
    label: label === "Withdrawn" ? "Undone releases" : label,
    href: href("changes", { state: label.toLowerCase() }),
    current: label === tab,
  }));
  return (
    <>
      <PageHeader title="Proposals" actions={draftLink}>
        Changes that are reviewed, and then published as one revision, at once or after a release in steps.
      </PageHeader>
      <Tabs label="States" tabs={tabs} />
      <Loaded load={load}>
        {({ change_sets, more }) => (
          <>
            <Card flush>
              {change_sets.length ? (
                <ChangeSetRows sets={change_sets} />
              ) : (
                <Empty icon="changes" title={NONE[tab] ?? `No ${tab.toLowerCase()} proposals`}>
                  A proposal comes from a draft in this console, or from <code>cfgctl apply --propose</code>. You see
                  those whose keys you may read.
                </Empty>
              )}
            </Card>
            <Pager before={more ? change_sets.at(-1)?.id : undefined} />
          </>
        )}
      </Loaded>
    </>
  );
}
