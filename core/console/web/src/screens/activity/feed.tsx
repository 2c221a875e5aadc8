import type { ComponentChildren } from "preact";
import { useMemo, useRef } from "preact/hooks";
import type { Change } from "../../api";
import { parseKey } from "../../lib/bytes";
import { authorName, count } from "../../lib/format";
import { showComment, inOwnWords } from "../../lib/words";
import { href } from "../../state/router";
import { Badge, Loaded, Time } from "../../ui";
import { useNaming } from "../changes/key-title";
import { titleOf } from "../changes/summary";
import { releaseHref } from "../release/status";
import { Authors, creditsOf, useProposal } from "./authors";
import { ChangeRows, KEYS_SHOWN, More, Reader, ReleaseRows, type Shared } from "./key-rows";
import type { ReleaseEvent } from "./releases";
import type { Revision } from "./revisions";

export function Origin({ change, exact }: { change: Change; exact?: boolean }) {
  return (
    <span title={change.author?.address}>
      <Authors change={change} /> · <Time unixMs={change.time_unix_ms} exact={exact} />
    </span>
  );
}

interface Options {
  prefix?: string;
  exact?: boolean;
}

export function Feed({ revisions, events = [], ...options }: Options & { revisions: Revision[]; events?: ReleaseEvent[] }) {
  const reader = useMemo(() => new Reader(), []);
  const timeOf = (item: Revision | ReleaseEvent) => ("step" in item ? item.step : item.changes[0]).time_unix_ms;
  const items = useRef<(Revision | ReleaseEvent)[]>([]);
  const list = useRef<HTMLOListElement>(null);
  // In a busy store, newer changes would push a row off the page together with its open dialog.
  if (!list.current?.querySelector("dialog")) items.current = [...revisions, ...events].sort((a, b) => Number(timeOf(b) - timeOf(a)));
  return (
    <Loaded load={useNaming()}>
      {(naming) => (
        <ol ref={list} class="entries feed" aria-label="Revisions">
          {items.current.map((item) =>
            "step" in item ? (
              <ReleaseEntry key={`${item.set.id} ${item.step.kind} ${timeOf(item)}`} event={item} {...{ reader, naming, ...options }} />
            ) : (
              <RevisionEntry key={String(item.changes[0].revision)} {...{ ...item, reader, naming, ...options }} />
            ),
          )}
        </ol>
      )}
    </Loaded>
  );
}

interface EntryProps {
  name?: string;
  origin: Pick<Change, "author" | "time_unix_ms">;
  address: string;
  exact?: boolean;
  children: ComponentChildren;
}

function Entry({ origin: { author, time_unix_ms }, name = authorName(author), address, exact, children }: EntryProps) {
  return (
    <li class="feed-entry">
      <div class="feed-origin">
        <strong title={name === authorName(author) ? author?.address : undefined}>{name}</strong>
        <a href={address}>
          <Time unixMs={time_unix_ms} exact={exact} />
        </a>
      </div>
      <div class="feed-rows">{children}</div>
    </li>
  );
}

function RevisionEntry({ changes, cut, prefix, exact, ...shared }: Revision & Options & Shared) {
  const { revision, comment } = changes[0];
  const address = href("activity", { revision, prefix });
  const set = useProposal(changes[0]);
  const emergency = set?.steps.find(({ kind }) => kind === "EMERGENCY");
  const [author, ...others] = creditsOf(changes[0], set);
  return (
    <Entry name={author} origin={changes[0]} address={address} exact={exact}>
      {comment && (
        <div class="feed-reason">
          {emergency && <Badge tone="bad">{set?.is_kill_switch ? "Kill switch" : "Emergency"}</Badge>}
          {set?.release && <Badge tone="good">Canary completed</Badge>}
          <a class="entry-title" href={set ? href("changes", { id: set.id }) : address}>
            {emergency?.comment || (set?.is_kill_switch ? "Turned off without a review" : set ? titleOf(set) : showComment(comment))}
          </a>
          {others.length > 0 && <small>{others.join(", ")}</small>}
        </div>
      )}
      {changes.slice(0, KEYS_SHOWN).map((change) => (
        <ChangeRows key={change.key} change={change} {...shared} />
      ))}
      {changes.length > KEYS_SHOWN && (
        <More href={address}>
          {cut && "at least "}
          {count(changes.length - KEYS_SHOWN, "more key")}
        </More>
      )}
    </Entry>
  );
}

function ReleaseEntry({ event, prefix = "", exact, reader, naming }: Options & Shared & { event: ReleaseEvent }) {
  const { set, step, audience } = event;
  const isRollback = step.kind === "WITHDRAWN";
  return (
    <Entry origin={step} address={releaseHref(set.id)} exact={exact}>
      <div class="feed-reason">
        <Badge tone={isRollback ? "bad" : "info"}>Canary {isRollback ? "undone" : step.kind === "RELEASED" ? "started" : "advanced"}</Badge>
        <a class="entry-title" href={releaseHref(set.id)}>
          {titleOf(set)}
        </a>
        <small>
          for {audience}
          {isRollback && step.comment && `: ${inOwnWords(step.comment)}`}
        </small>
      </div>
      <ReleaseRows event={event} prefix={parseKey(prefix)} reader={reader} naming={naming} />
    </Entry>
  );
}
