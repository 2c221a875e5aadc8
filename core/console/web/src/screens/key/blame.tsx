import { useState } from "preact/hooks";
import { type Change, type KeyValue, stream } from "../../api";
import { authorName, count } from "../../lib/format";
import { compareLines, linesOf, withoutCommas } from "../../lib/lines";
import { isSealed, visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { keyHref } from "../../state/router";
import { Button, Card, Empty, FlagWords, Loaded, Time } from "../../ui";
import { versionsOf } from "../keys/rollback-plan";
import type { Subject } from "./subject";

const PAGE_LINES = 500;

interface BlamedLine {
  text: string;
  number: number;
  /** Undefined if the change is no longer kept. */
  change?: Change;
}

/** Follows each line back through the history, until a change has introduced it. */
async function blame({ key, value, mod_revision }: KeyValue, signal: AbortSignal): Promise<BlamedLine[]> {
  const lines: BlamedLine[] = linesOf(value).map((text, at) => ({ text, number: at + 1 }));
  let newer = withoutCommas(lines.map(({ text }) => text));
  // The lines that are still open, by their numbers in the newer version.
  let open = new Map(lines.map((line) => [line.number, line]));
  let expected = mod_revision;
  for await (const { changes } of stream(
    "history/changes",
    { key, descending: true, to_revision: expected },
    { signal },
  )) {
    for (const change of changes) {
      const writesAll = change.version === 1n || isSealed(change.value);
      if (!open.size || change.revision !== expected || !(writesAll || change.has_previous_value)) return lines;
      const older = writesAll ? [] : withoutCommas(linesOf(change.previous_value));
      const stillOpen = new Map<number, BlamedLine>();
      for (const { before, after } of compareLines(older, newer)) {
        const line = after && open.get(after);
        if (line && before) stillOpen.set(before, line);
        else if (line) line.change = change;
      }
      [newer, open, expected] = [older, stillOpen, change.previous_revision];
    }
  }
  return lines;
}

export function Blame({ subject: { stored } }: { subject: Subject }) {
  const load = useLoad(async (signal) => (stored ? blame(stored, signal) : []), [stored?.mod_revision], {
    live: false,
  });
  const [limit, setLimit] = useState(PAGE_LINES);
  const firstLines = new Map(load.data?.map(({ change, number }) => [change, number] as const).reverse());
  const left = (load.data?.length ?? 0) - limit;
  return (
    <Card flush title="The last change of each line">
      {!stored && (
        <Empty icon="key" title="No value">
          The history has the earlier values of a deleted key.
        </Empty>
      )}
      <Loaded load={load}>
        {(lines) =>
          lines.slice(0, limit).map(({ text, number, change }, at) => (
            <div key={number} class="blame-line">
              {(at === 0 || lines[at - 1]?.change !== change) && (
                <div class="blame-cause">
                  <Origin change={change} />
                  {change && firstLines.get(change) === number && <FlagWords name={change.key} {...versionsOf(change)} />}
                </div>
              )}
              <div class="diff-line">
                <span class="line-number">{number}</span>
                <span class="diff-text">{visible(text)}</span>
              </div>
            </div>
          ))
        }
      </Loaded>
      {left > 0 && (
        <div class="diff-gap">
          <Button small onClick={() => setLimit(3 * limit)}>
            Show more ({count(left, "line")} left)
          </Button>
        </div>
      )}
    </Card>
  );
}

function Origin({ change }: { change: Change | undefined }) {
  if (!change) return <small class="blame-origin">Not in the history</small>;
  const { key, revision, comment, author, time_unix_ms } = change;
  return (
    <small class="blame-origin">
      <a class="ellipsis grow" title={comment} href={keyHref(key, { tab: "history", revision })}>
        {comment || "No comment"}
      </a>
      <span class="ellipsis" title={authorName(author)}>
        {authorName(author)}
      </span>
      <Time unixMs={time_unix_ms} />
    </small>
  );
}
