import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

const ROW_PX = 44;
/** Rows are added in steps of this many, and as many lie beyond each edge. */
const STEP_ROWS = 8;

interface ListProps<T> {
  label: string;
  rows: T[];
  href: (row: T) => string;
  /** Reports the rows that are rendered, and the position of the first. */
  onWindow?: (rows: T[], first: number) => void;
  children: (row: T) => ComponentChildren;
}

/** A list of links that renders only those near the view. It is one tab stop, and the arrow keys move within it. */
export function VirtualList<T>({ label, rows, href, onWindow, children }: ListProps<T>) {
  const frame = useRef<HTMLDivElement>(null);
  const [top, setTop] = useState(0);
  const [cursor, setCursor] = useState<{ at: number }>();
  const size = Math.ceil(Math.max(innerHeight, screen.height) / ROW_PX) + 2 * STEP_ROWS;
  const first = Math.max(0, Math.min(top - STEP_ROWS, rows.length - size));
  const tabStop = Math.min(rows.length - 1, cursor && cursor.at >= first && cursor.at < first + size ? cursor.at : top);

  useLayoutEffect(() => onWindow?.(rows.slice(first, first + size), first), [rows, first, size, onWindow]);
  useLayoutEffect(() => cursor && frame.current?.querySelector<HTMLElement>('[tabindex="0"]')?.focus(), [cursor]);

  const follow = () => setTop(Math.floor((frame.current?.scrollTop ?? 0) / ROW_PX / STEP_ROWS) * STEP_ROWS);

  function move(event: KeyboardEvent, from: number) {
    const step = { ArrowUp: -1, ArrowDown: 1, PageUp: -10, PageDown: 10, Home: -Infinity, End: Infinity }[event.key];
    if (!step || !frame.current) return;
    event.preventDefault();
    const at = Math.max(0, Math.min(from + step, rows.length - 1));
    const { scrollTop, clientHeight } = frame.current;
    frame.current.scrollTop = Math.min(at * ROW_PX, Math.max(scrollTop, (at + 1) * ROW_PX - clientHeight));
    follow();
    setCursor({ at });
  }

  return (
    <div class="virtual-list" ref={frame} onScroll={follow}>
      <ul aria-label={label} style={{ height: `${rows.length * ROW_PX}px`, paddingTop: `${first * ROW_PX}px` }}>
        {rows.slice(first, first + size).map((row, offset) => {
          const [at, address] = [first + offset, href(row)];
          return (
            <li key={address} aria-posinset={at + 1} aria-setsize={rows.length} style={{ height: `${ROW_PX}px` }}>
              <a href={address} tabIndex={at === tabStop ? 0 : -1} onKeyDown={(event) => move(event, at)}>
                {children(row)}
              </a>
            </li>
          );
        })}
      </ul>
    </div>
  );
}
