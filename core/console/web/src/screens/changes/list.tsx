import { type ChangeSetState, call } from "../../api";
import { capitalised } from "../../lib/format";
import { inOwnWords } from "../../lib/words";
import { useLoad } from "../../state/load";
import { href, parseInteger, route } from "../../state/router";
import { Card, Empty, Loaded, PageHeader, Tabs } from "../../ui";
import { Pager } from "../activity/pager";
import { ChangeSetRows, POLLED } from "./summary";

const PAGE_SIZE = 25;
const OFFERED = ["open", "scheduled", "closed"];
/** A view that is not offered has a tab only while the address names it. */
const VIEWS = new Map<string, ChangeSetState[]>([
  ["open", ["OPEN", "RELEASING"]],
  ["scheduled", ["OPEN"]],
  ["closed", ["PUBLISHED", "WITHDRAWN", "REJECTED", "DISCARDED"]],
  ["releasing", ["RELEASING"]],
  ["published", ["PUBLISHED"]],
  ["withdrawn", ["WITHDRAWN"]],
  ["rejected", ["REJECTED"]],
  ["discarded", ["DISCARDED"]],
  ["all", []],
]);

export function ListPage() {
  const { state = "", before } = route.value.query;
  const view = VIEWS.has(state) ? state : "open";
  const request = { states: VIEWS.get(view), scheduled: view === "scheduled", before_id: parseInteger(before), limit: PAGE_SIZE };
  const load = useLoad((signal) => call("changesets/list", request, { signal }), [view, before], POLLED);
  const tabs = [...new Set([...OFFERED, view])].map((name) => ({
    label: capitalised(inOwnWords(name)),
    href: href("changes", { state: name }),
    current: name === view,
  }));
  return (
    <>
      <PageHeader title="Proposals">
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
                <Empty icon="changes" title={view === "all" ? "No proposals" : `No ${inOwnWords(view)} proposals`}>
                  A proposal comes from a draft in this console, or from <code>cfgctl</code> with the option <code>--propose</code>. You see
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
