import type { ComponentChildren } from "preact";
import { formatNumber } from "../../lib/format";
import { href, parseInteger, route } from "../../state/router";

/** For what changes without an event on a key. */
export const POLLED = { live: false, pollMs: 3000 } as const;
const PAGE_ROWS = 25;

/** Writes the id of a member or a lease as cfgctl and etcdctl do. */
export const formatId = (id: bigint): string => id.toString(16);

export function formatSeconds(seconds: number | bigint): string {
  const whole = Math.floor(Number(seconds));
  if (whole < 120) return `${whole} s`;
  if (whole < 2 * 3600) return `${Math.floor(whole / 60)} min`;
  return whole < 48 * 3600 ? `${Math.floor(whole / 3600)} h` : `${Math.floor(whole / 86_400)} days`;
}

export function Figure({ label, value, children }: { label: string; value: string; children: ComponentChildren }) {
  return (
    <div class="card card-body">
      <dt class="muted">{label}</dt>
      <dd>
        <strong>{value}</strong>
        <small>{children}</small>
      </dd>
    </div>
  );
}

function currentPage(total: number): number {
  return Math.max(1, Math.min(Number(parseInteger(route.value.query.page) ?? 1), Math.ceil(total / PAGE_ROWS)));
}

/** Returns the rows of the page that the address names. */
export function pageOf<T>(rows: T[]): T[] {
  const end = currentPage(rows.length) * PAGE_ROWS;
  return rows.slice(end - PAGE_ROWS, end);
}

export function Pager({ total }: { total: number }) {
  if (total <= PAGE_ROWS) return null;
  const [page, last] = [currentPage(total), Math.ceil(total / PAGE_ROWS)];
  const link = (page: number, label: string) => (
    <a class="button small" href={href(route.value.screen, { ...route.value.query, page })}>
      {label}
    </a>
  );
  return (
    <>
      <span class="muted">
        Page {formatNumber(page)} of {formatNumber(last)}
      </span>
      {page > 1 && link(page - 1, "Previous")}
      {page < last && link(page + 1, "Next")}
    </>
  );
}
