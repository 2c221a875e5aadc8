import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { Icon } from "./icon";

export type Tone = "neutral" | "info" | "good" | "warn" | "bad" | "protected";

interface PageHeaderProps {
  title: string;
  /** The way back, shown above the title. */
  above?: ComponentChildren;
  actions?: ComponentChildren;
  /** A line below the title. */
  children?: ComponentChildren;
}

export function PageHeader({ title, above, actions, children }: PageHeaderProps) {
  useEffect(() => {
    document.title = `${title} · cfgstore`;
  }, [title]);
  return (
    <header class="page-header">
      <div class="page-title">
        {above}
        <h1>{title}</h1>
        {children && <div class="row muted">{children}</div>}
      </div>
      {actions && <div class="row">{actions}</div>}
    </header>
  );
}

interface CardProps {
  title?: ComponentChildren;
  actions?: ComponentChildren;
  /** Lets a table, a list or a difference reach the edges. */
  flush?: boolean;
  children: ComponentChildren;
}

export function Card({ title, actions, flush, children }: CardProps) {
  return (
    <section class="card">
      {title && (
        <header>
          <h2>{title}</h2>
          {actions && <div class="row">{actions}</div>}
        </header>
      )}
      <div class={flush ? "flush" : "card-body stack"}>{children}</div>
    </section>
  );
}

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return (
    <span class={`badge tone-${tone}`}>
      {tone === "protected" && <Icon name="lock" />}
      {children}
    </span>
  );
}

/** Tabs are links, because each view has its own address. */
export function Tabs({ label, tabs }: { label: string; tabs: { label: string; href: string; current: boolean }[] }) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.label} href={tab.href} aria-current={tab.current ? "page" : undefined}>
          {tab.label}
        </a>
      ))}
    </nav>
  );
}

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** Both are aligned to the right, and the title of actions is only read aloud. */
  kind?: "number" | "actions";
}

interface TableProps<T> {
  label: string;
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string | number | bigint;
}

/** On a phone, each row becomes a block of labelled lines. */
export function Table<T>({ label, columns, rows, rowKey }: TableProps<T>) {
  return (
    <table class="table" aria-label={label}>
      <thead>
        <tr>
          {columns.map(({ title, kind }) => (
            <th key={title} scope="col" data-kind={kind}>
              <span class={kind === "actions" ? "sr-only" : undefined}>{title}</span>
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={String(rowKey(row))}>
            {columns.map(({ title, kind, cell }) => (
              <td key={title} data-title={title} data-kind={kind}>
                <div>{cell(row)}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
