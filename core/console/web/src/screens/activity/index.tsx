import type { Author } from "../../api";
import { parseKey } from "../../lib/bytes";
import { person } from "../../lib/format";
import { href, parseInteger, route } from "../../state/router";
import { Card, Empty, Loaded, Notice, PageHeader } from "../../ui";
import { Feed } from "./feed";
import { Filters, timeBound } from "./filters";
import { Pager } from "./pager";
import { releaseEvents, useChangeSets } from "./releases";
import { RevisionPage } from "./revision";
import { useRevisions } from "./revisions";
import "./activity.css";

const PAGE_SIZE = 25;
const MAX_EVENTS = 100;
const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();

export default function Activity() {
  const { query } = route.value;
  const revision = parseInteger(query.revision);
  return revision ? (
    <RevisionPage key={query.revision} revision={revision} prefix={query.prefix ?? ""} />
  ) : (
    <ListPage />
  );
}

function ListPage() {
  const { prefix = "", author, from, to, before } = route.value.query;
  const end = parseInteger(before);
  const filter = {
    author,
    from_time_unix_ms: timeBound(from, "first"),
    to_time_unix_ms: timeBound(to, "last"),
    to_revision: end && end - 1n,
  };
  const isAuthor = (by?: Author): boolean => !author || [by?.user || by?.client, person(by?.user)?.user].includes(author);
  const sets = useChangeSets(parseKey(prefix));
  // The history finds a proposal only by its publisher.
  const proposed = sets.data?.filter(({ steps }) => {
    const publication = steps.find(({ kind }) => kind === "PUBLISHED" || kind === "EMERGENCY");
    return publication && isAuthor(steps[0]?.author) && !isAuthor(publication.author) && publication.time_unix_ms <= (filter.to_time_unix_ms ?? Infinity);
  });
  const load = useRevisions(parseKey(prefix), filter, PAGE_SIZE + 1, proposed?.map(({ revision }) => revision));
  // A page has the steps between its first revision and that of the next page.
  const timeOf = (at: number) => load.data?.[at]?.changes[0].time_unix_ms;
  const first = timeOf(PAGE_SIZE) ?? (filter.from_time_unix_ms ?? 0n) - 1n;
  const last = end ? (timeOf(0) ?? 0n) : (filter.to_time_unix_ms ?? Infinity);
  const events = releaseEvents(sets.data ?? []).filter(({ step }) => isAuthor(step.author) && step.time_unix_ms > first && step.time_unix_ms <= last);
  return (
    <>
      <PageHeader title="Activity">Who changed what, and when ({timeZone} time).</PageHeader>
      <Filters />
      {!!sets.error && !load.error && <Notice tone="warn">Canary releases could not be read, and may be missing.</Notice>}
      {events.length > MAX_EVENTS && <Notice>This page has only the newest {MAX_EVENTS} steps of releases. Set “Until” to see earlier ones.</Notice>}
      <Loaded load={sets.data || sets.error ? load : {}}>
        {(revisions) => (
          <>
            <Card flush>
              {revisions.length || events.length ? (
                <Feed exact revisions={revisions.slice(0, PAGE_SIZE)} events={events.slice(0, MAX_EVENTS)} prefix={prefix} />
              ) : (
                <Empty
                  icon="activity"
                  title={prefix || author || from || to || before ? "No change matches" : "No changes yet"}
                >
                  You see the changes of the keys that you may read, as far back as the{" "}
                  <a href={href("rules", { tab: "retention" })}>retention rules</a> keep them.
                  {author && " The author must be the full name of a user or a client, not an address."}
                </Empty>
              )}
            </Card>
            <Pager before={revisions[PAGE_SIZE] && revisions[PAGE_SIZE - 1]?.changes[0].revision} />
          </>
        )}
      </Loaded>
    </>
  );
}
