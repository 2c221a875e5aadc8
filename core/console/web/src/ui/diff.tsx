import { Fragment } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Bytes } from "../lib/bytes";
import { count } from "../lib/format";
import { compareLines, type Line, linesOf } from "../lib/lines";
import { isSealed, plainText, visible } from "../lib/values";
import { Button } from "./form";
import { Notice } from "./states";

const CONTEXT_LINES = 3;
const PAGE_LINES = 300;

/** A missing value means that the key does not exist. */
interface Versions {
  before: Bytes | undefined;
  after: Bytes | undefined;
}

export const unseals = ({ before, after }: Versions): boolean =>
  isSealed(before) && after !== undefined && !isSealed(after);

/** Says what the lines do not show. */
function remark({ before, after }: Versions, linesDiffer: boolean): string | undefined {
  if (before === after) return "The values are the same.";
  if (isSealed(before) && isSealed(after)) return "<sealed> is replaced by another sealed value.";
  const [oldIsBinary, newIsBinary] = [before, after].map((value) => value && plainText(value) === undefined);
  if (oldIsBinary && newIsBinary) return "Both values are binary, and shown in hexadecimal.";
  if (oldIsBinary || newIsBinary)
    return `The ${oldIsBinary ? "old" : "new"} value is binary, and shown in hexadecimal.`;
  return linesDiffer || isSealed(before) || isSealed(after) ? undefined : "Only the white space differs.";
}

export function Diff({ before, after }: Versions) {
  const [limit, setLimit] = useState(PAGE_LINES);
  const { rows, note } = useMemo(() => {
    const lines = compareLines(linesOf(before), linesOf(after));
    const nearChange = (at: number) =>
      lines.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some((line) => !line.before || !line.after);
    const rows = lines.flatMap((line, at) => (nearChange(at) ? { line, at } : []));
    return { rows, note: remark({ before, after }, rows.length > 0) };
  }, [before, after]);
  return (
    <div class="diff">
      {unseals({ before, after }) && <Notice tone="warn">A sealed value is replaced by plain text.</Notice>}
      {note && <div class="diff-gap">{note}</div>}
      {rows.slice(0, limit).map(({ line, at }, row) => {
        const skipped = at - (rows[row - 1]?.at ?? -1) - 1;
        return (
          <Fragment key={at}>
            {skipped > 0 && <div class="diff-gap">{count(skipped, "unchanged line")}</div>}
            <DiffLine {...line} />
          </Fragment>
        );
      })}
      {rows.length > limit && (
        <div class="diff-gap">
          <Button small onClick={() => setLimit(limit * 3)}>
            Show more ({count(rows.length - limit, "line")} left)
          </Button>
        </div>
      )}
    </div>
  );
}

function DiffLine({ text, before, after }: Line) {
  const Tag = !before ? "ins" : !after ? "del" : "span";
  return (
    <div class={`diff-line diff-${Tag}`}>
      <span class="line-number">{before}</span>
      <span class="line-number">{after}</span>
      <Tag class="diff-text">{visible(text)}</Tag>
    </div>
  );
}
