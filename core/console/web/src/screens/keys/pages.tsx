import { useCallback, useState } from "preact/hooks";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { count } from "../../lib/format";
import { type Load, useLoad } from "../../state/load";

const FIRST_ROWS = 300;
const PAGE_ROWS = 5000;
/** Browsers limit the height of an element. */
const MAX_ROWS = 200_000;

export interface Page<T> {
  rows: T[];
  /** Empty after the last row. */
  cursor: Bytes;
}

type Fetch<T> = (position: { cursor: Bytes; limit: number }, signal: AbortSignal) => Promise<Page<T>>;

export async function collect<T>(
  fetch: Fetch<T>,
  wanted: number,
  signal: AbortSignal,
  onProgress?: (part: Page<T>) => void,
): Promise<Page<T>> {
  let rows: T[] = [];
  let cursor = EMPTY;
  do {
    const page = await fetch({ cursor, limit: Math.min(PAGE_ROWS, wanted - rows.length) }, signal);
    rows = rows.concat(page.rows);
    cursor = page.cursor;
    if (rows.length > FIRST_ROWS) onProgress?.({ rows, cursor });
  } while (cursor && rows.length < wanted);
  return { rows, cursor };
}

/** Loads the first rows below a prefix at once, and the others when the list is scrolled. */
export function usePages<T>(prefix: Bytes, fetch: Fetch<T>): [Load<Page<T>>, (rows: T[], first: number) => void] {
  const [scrolled, setScrolled] = useState(false);
  const [part, setPart] = useState<Page<T>>();
  const live = (key: Bytes) => key.startsWith(prefix);
  const start = useLoad((signal) => collect(fetch, FIRST_ROWS, signal), [], { live });
  const needsAll = scrolled && !!start.data?.cursor;
  const all = useLoad(
    async (signal) => (needsAll ? collect(fetch, MAX_ROWS, signal, setPart) : undefined),
    [needsAll],
    {
      live,
    },
  );
  const onWindow = useCallback((_: T[], first: number) => setScrolled((before) => before || first > 0), []);
  return [{ data: (needsAll && (all.data ?? part)) || start.data, error: start.error ?? all.error }, onWindow];
}

export function Total({ page, one, many }: { page: Page<unknown>; one: string; many: string }) {
  const total = count(page.rows.length, one, many);
  const advice = page.rows.length < MAX_ROWS ? "More load as you scroll." : "Narrow the search to see others.";
  return (
    <p class="list-total" role="status">
      {page.cursor ? `The first ${total}. ${advice}` : total}
    </p>
  );
}
