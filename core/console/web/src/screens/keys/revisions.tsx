import type { Change } from "../../api";
import { authorName } from "../../lib/format";
import { Badge, Time } from "../../ui";

interface RevisionsProps {
  changes: Change[];
  current: bigint | undefined;
  href: (revision: bigint) => string;
}

/** Lets the user choose one of the revisions that made the changes. */
export function Revisions({ changes, current, href }: RevisionsProps) {
  const puts = new Set(changes.filter(({ kind }) => kind === "PUT").map(({ revision }) => revision));
  return (
    <ol class="revisions" aria-label="Revisions">
      {changes
        .filter(({ revision }, at) => revision !== changes[at - 1]?.revision)
        .map(({ revision, author, time_unix_ms, comment }) => (
          <li key={String(revision)}>
            <a href={href(revision)} aria-current={revision === current}>
              <span class="row">
                <strong>{comment || "No comment"}</strong>
                {!puts.has(revision) && <Badge tone="bad">Deleted</Badge>}
              </span>
              <small>
                {authorName(author)} · <Time unixMs={time_unix_ms} />
              </small>
            </a>
          </li>
        ))}
    </ol>
  );
}
