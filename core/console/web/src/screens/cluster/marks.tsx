// The changes of configuration that the charts mark.
import type { Change } from "../../api";
import { EMPTY } from "../../lib/bytes";
import type { Load } from "../../state/load";
import { href, keyHref } from "../../state/router";
import { Card, type Column, Empty, Table, Time } from "../../ui";
import { Authors } from "../activity/authors";
import { useRevisions } from "../activity/revisions";
import { labelOf } from "../changes/key-title";

const MAX_MARKS = 100;
const MAX_ROWS = 10;

/** One revision, with the first of its changes. */
export interface Mark extends Change {
  unixSecs: number;
  hasMoreKeys: boolean;
}

/** Returns the newest first. */
export function useMarks(fromUnixSecs: number): Load<Mark[]> {
  const { data, error } = useRevisions(EMPTY, { from_time_unix_ms: BigInt(fromUnixSecs * 1000) }, MAX_MARKS);
  const marks = data?.map(({ changes: [first, second] }) => ({
    ...first,
    unixSecs: Number(first.time_unix_ms) / 1000,
    hasMoreKeys: !!second,
  }));
  return { data: marks, error };
}

const COLUMNS: Column<Mark>[] = [
  { title: "Revision", cell: ({ revision }) => <a href={href("activity", { revision })}>{String(revision)}</a> },
  { title: "Time", cell: ({ time_unix_ms }) => <Time exact unixMs={time_unix_ms} /> },
  {
    title: "Keys",
    cell: ({ key, hasMoreKeys }) => (
      <>
        <a class="mono" href={keyHref(key, { tab: "history" })}>
          {labelOf(key)}
        </a>
        {hasMoreKeys && <small> and more</small>}
      </>
    ),
  },
  { title: "Author", cell: (mark) => <Authors change={mark} /> },
  { title: "Comment", cell: ({ comment }) => comment || null },
];

export function MarkList({ marks }: { marks: Mark[] }) {
  const actions = (
    <>
      {marks.length === MAX_MARKS && <span class="muted">Only the newest {MAX_MARKS} revisions are marked.</span>}
      <a href={href("activity")}>All activity</a>
    </>
  );
  return (
    <Card flush title={marks.length > MAX_ROWS ? "Latest marked changes" : "Marked changes"} actions={actions}>
      {marks.length ? (
        <Table
          label="Marked changes"
          rows={marks.slice(0, MAX_ROWS)}
          rowKey={({ revision }) => revision}
          columns={COLUMNS}
        />
      ) : (
        <Empty icon="activity" title="No key changed in this period">
          A change appears in the charts as a dashed line with its revision.
        </Empty>
      )}
    </Card>
  );
}
