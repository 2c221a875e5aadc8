import type { Change } from "../../api";
import { Badge, Time } from "../../ui";
import { Authors } from "../activity/authors";

interface RevisionsProps {
  changes: Change[];
  current: bigint | undefined;
  href: (revision: bigint) => string;
}

/** Lets the user choose one of the revisions that made the changes. */
export function Revisions({ changes, current, href }: RevisionsProps) {
  const puts = new Set(changes.filter(({ kind }) => kind === "PUT").map(({ revision }) => revision));
  const firstOfEach = changes.filter(({ revision }, at) => revision !== changes[at - 1]?.revision);
  return (
    <ol class="revisions" aria-label="Revisions">
      {firstOfEach.map((change) => (
        <li key={String(change.revision)}>
          <a href={href(change.revision)} aria-current={change.revision === current}>
            <span class="row">
              <strong>{change.comment || "No comment"}</strong>
              {!puts.has(change.revision) && <Badge tone="bad">Deleted</Badge>}
            </span>
            <small>
              <Authors change={change} /> · <Time unixMs={change.time_unix_ms} />
            </small>
          </a>
        </li>
      ))}
    </ol>
  );
}
