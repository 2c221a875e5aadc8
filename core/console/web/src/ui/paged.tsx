import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../lib/format";
import { Button } from "./form";

const FIRST_ITEMS = 25;

/** Renders the beginning of a list that may have thousands of items, and more on request. */
export function Paged<T>({ items, children }: { items: T[]; children: (shown: T[]) => ComponentChildren }) {
  const [limit, setLimit] = useState(FIRST_ITEMS);
  return (
    <>
      {children(items.slice(0, limit))}
      {items.length > limit && (
        <div class="card-body">
          <Button onClick={() => setLimit(limit * 3)}>Show more ({formatNumber(items.length - limit)} left)</Button>
        </div>
      )}
    </>
  );
}
