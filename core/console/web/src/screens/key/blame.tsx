import { useState } from "preact/hooks";
import { type Change, type KeyValue, stream } from "../../api";
import { askDocuments } from "../../api/documents";
import { versionsOf } from "../../api/history";
import { toText } from "../../lib/bytes";
import { count } from "../../lib/format";
import { compareLines, linesOf } from "../../lib/lines";
import { isSealed, plainText, visible } from "../../lib/values";
import { showComment } from "../../lib/words";
import { useLoad } from "../../state/load";
import { keyHref } from "../../state/router";
import { Button, Card, Empty, FlagWords, Loaded, Time } from "../../ui";
import { Authors } from "../activity/authors";
import type { Subject } from "./subject";

const PAGE_LINES = 500;
/** With the value, one more version and their escapes, this still fits into a request. */
const MAX_SENT_LENGTH = 500_000;

interface BlamedLine {
  text: string;
  number: number;
  /** Undefined if the change is no longer kept. */
  change?: Change;
}

type Fields = [path: string, json: string, change: number | null][];

/** Yields the changes of a key, the newest first, until the history has a gap. */
async function* changesOf({ key, mod_revision }: KeyValue, signal: AbortSignal): AsyncGenerator<Change> {
  let expected = mod_revision;
  for await (const { changes } of stream("history/changes", { key, descending: true, to_revision: expected }, { signal })) {
    for (const change of changes) {
      if (change.revision !== expected) return;
      yield change;
      if (!change.has_previous_value) return;
      expected = change.previous_revision;
    }
  }
}

/** Follows each line back with the comparison that History shows. cfgctl blames no lines. */
async function blameLines(stored: KeyValue, signal: AbortSignal): Promise<BlamedLine[]> {
  let newer = linesOf(stored.value);
  const lines: BlamedLine[] = newer.map((text, at) => ({ text, number: at + 1 }));
  // The lines that are still open, by their numbers in the newer version.
  let open = new Map(lines.map((line) => [line.number, line]));
  for await (const change of changesOf(stored, signal)) {
    const writesAll = change.version === 1n || isSealed(change.value);
    if (!open.size || !(writesAll || change.has_previous_value)) break;
    const older = writesAll ? [] : linesOf(change.previous_value);
    const stillOpen = new Map<number, BlamedLine>();
    for (const { before, after } of compareLines(older, newer)) {
      const line = after && open.get(after);
      if (line && before) stillOpen.set(before, line);
      else if (line) line.change = change;
    }
    [newer, open] = [older, stillOpen];
  }
  return lines;
}

/** Hands the history to the server in parts, until it has found the change of each field. */
async function blame(stored: KeyValue, signal: AbortSignal): Promise<BlamedLine[]> {
  const value = plainText(stored.value) ?? "";
  let lines: BlamedLine[] = [];
  const part: Change[] = [];
  async function send() {
    const changes = part.map((it) => [Number(it.version), it.has_previous_value ? (toText(it.previous_value) ?? "") : null]);
    const fields = await askDocuments<Fields | null>({ blame: { value, changes } }, signal);
    lines = (fields ?? []).map(([path, json, change], at) => ({
      text: `${path}: ${json}`,
      number: at + 1,
      change: lines[at]?.change ?? part[change ?? -1],
    }));
    part.length = 0;
    return lines;
  }
  let length = 0;
  for await (const change of changesOf(stored, signal)) {
    part.push(change);
    length += change.previous_value.length;
    if (length < MAX_SENT_LENGTH) continue;
    length = 0;
    if ((await send()).every((line) => line.change)) break;
  }
  if (part.length || !lines.length) await send();
  return lines.length ? lines : blameLines(stored, signal);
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
                  {change && firstLines.get(change) === number && <FlagWords name={change.key} before={versionsOf(change)[0]} after={versionsOf(change)[1]} />}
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
  const { key, revision, comment, time_unix_ms } = change;
  return (
    <small class="blame-origin">
      <a class="ellipsis grow" title={showComment(comment)} href={keyHref(key, { tab: "history", revision })}>
        {showComment(comment) || "No comment"}
      </a>
      <span class="ellipsis">
        <Authors change={change} />
      </span>
      <Time unixMs={time_unix_ms} />
    </small>
  );
}
