import { useEffect, useMemo, useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { formatNumber } from "../../lib/format";
import { draft, draftByKey } from "../../state/draft";
import { Button, Icon, LoadError } from "../../ui";
import { ArrivalInEnvironment } from "../arrival";
import { covering } from "../keys/protection";
import { hasOtherKeys, useDetails } from "./contents";
import { lastName } from "./environments";
import { moveOnArrow } from "./focus";
import { Line, type View } from "./line";
import { job, RowJobs } from "./row-jobs";
import { KINDS, type Row } from "./rows";
import { StaleFlags } from "./stale-flags";

/** An environment has at most 1,000 variables, so they are all shown. Flags and settings have no such limit. */
const FIRST_ROWS = 25;
const MORE_ROWS = 100;
/** A long table grows from frame to frame, so that its first screen appears and responds at once. */
const SCREEN_ROWS = 30;

export function Matrix({ rows, view }: { rows: Row[]; view: View }) {
  const [limits, setLimits] = useState<Record<string, number>>({});
  const [showsStale, setShowsStale] = useState(false);
  // After a filter without matches, the table appears together with a new variable, whose row gets the focus.
  const [rendered, setRendered] = useState(draft.peek().length ? Infinity : SCREEN_ROWS);
  useEffect(() => setRendered(2 * rendered < rows.length ? 2 * rendered : Infinity), [rendered]);
  const groups = Object.entries(KINDS).flatMap(([kind, title]) => {
    const all = rows.filter((row) => row.kind === kind);
    const isShown = ({ keys }: Row, at: number) => at < (limits[kind] ?? FIRST_ROWS) || keys.some((key) => draftByKey.peek().has(key));
    const shown = kind === "variables" ? all : all.filter(isShown);
    return all.length ? { kind, title, shown, left: all.length - shown.length } : [];
  });
  const { entryOf, error } = useDetails(
    view.contents,
    groups.flatMap(({ shown }) => shown),
  );
  const width = view.columns.length + 1;
  return (
    <section class="card">
      <LoadError error={error} />
      <table class="matrix" aria-label="Configuration" onKeyDown={moveOnArrow}>
        <thead>
          <tr>
            <th scope="col">
              <RowJobs rows={rows} columns={view.columns} />
            </th>
            {view.columns.map((prefix) => (
              <Heading key={prefix} prefix={prefix} view={view} />
            ))}
          </tr>
        </thead>
        {groups.map(({ kind, title, shown, left }) => (
          <tbody key={kind}>
            <tr>
              <th scope="rowgroup" colSpan={width}>
                {title}
                {kind === "flags" && (
                  <button type="button" class="matrix-name" onClick={() => setShowsStale(true)}>
                    Flags to clean up
                  </button>
                )}
              </th>
            </tr>
            {shown.slice(0, rendered).map((row) => (
              <Line key={row.id} row={row} view={view} entries={row.keys.map(entryOf)} />
            ))}
            {left > 0 && (
              <tr>
                <td colSpan={width}>
                  <Button small onClick={() => setLimits({ ...limits, [kind]: shown.length + MORE_ROWS })}>
                    Show more {kind} ({formatNumber(left)} left)
                  </Button>
                </td>
              </tr>
            )}
          </tbody>
        ))}
      </table>
      {showsStale && !job.value && <StaleFlags contents={view.contents} onClose={() => setShowsStale(false)} />}
    </section>
  );
}

function Heading({ prefix, view: { rules, contents } }: { prefix: Bytes; view: View }) {
  const isWhole = covering(rules, prefix).length > 0;
  const isProtected = isWhole || rules.some((rule) => rule.prefix.startsWith(prefix));
  const hasOthers = useMemo(() => hasOtherKeys(prefix, [...contents.entries.keys()]), [contents]);
  return (
    <th scope="col" class={isProtected ? "tone-protected" : undefined}>
      <div class="row matrix-environment">
        {contents.environments.length ? lastName(prefix) : "Value"}
        {isProtected && (
          <span class="matrix-lock">
            <Icon name="lock" /> {isWhole ? "Protected" : "Partly protected"}
          </span>
        )}
      </div>
      <ArrivalInEnvironment prefix={prefix} declared={contents.declared} hasOtherKeys={hasOthers} />
    </th>
  );
}
