import type { Change } from "../../api";
import { authorName, count } from "../../lib/format";
import { href } from "../../state/router";
import { KeyLink, Time } from "../../ui";
import { EffectBadge } from "../changes/difference";
import type { Revision } from "./revisions";

const KEYS_SHOWN = 4;

export function Origin({ change: { author, time_unix_ms }, exact }: { change: Change; exact?: boolean }) {
  return (
    <span>
      <span title={author?.address}>{authorName(author)}</span> · <Time unixMs={time_unix_ms} exact={exact} />
    </span>
  );
}

export function ChangedKey({ change: { key, kind, version } }: { change: Change }) {
  return (
    <>
      <KeyLink name={key} /> <EffectBadge created={version === 1n} deleted={kind === "DELETE"} />
    </>
  );
}

export function Feed({ revisions, prefix, exact }: { revisions: Revision[]; prefix?: string; exact?: boolean }) {
  return (
    <ol class="entries" aria-label="Revisions">
      {revisions.map(({ changes, cut }) => {
        const { revision, comment } = changes[0];
        return (
          <li key={String(revision)} class="feed-entry">
            <div class="entry-text">
              <a class="entry-title" href={href("activity", { revision, prefix })}>
                {comment || `Revision ${revision}`}
              </a>
              <small>
                <Origin change={changes[0]} exact={exact} />
                {comment && ` · revision ${revision}`}
              </small>
            </div>
            <div class="entry-text">
              {changes.slice(0, KEYS_SHOWN).map((change) => (
                <div key={change.key}>
                  <ChangedKey change={change} />
                </div>
              ))}
              {changes.length > KEYS_SHOWN && (
                <small>
                  and {cut && "at least "}
                  {count(changes.length - KEYS_SHOWN, "more key")}
                </small>
              )}
            </div>
          </li>
        );
      })}
    </ol>
  );
}
