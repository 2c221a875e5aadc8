import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Change, call } from "../../api";
import { type Versions, versionsOf, withValues } from "../../api/history";
import { type Bytes, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { createQueue } from "../../lib/queue";
import type { Load } from "../../state/load";
import { href, keyHref } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Button, Masked, Transition } from "../../ui";
import { rowHref } from "../applications/environments";
import { nameOf, Place, type Naming } from "../changes/key-title";
import type { ReleaseEvent } from "./releases";
import { type Row, type Rows, rowsOf } from "./rows";
import { UndoDialog } from "./undo";
import { knowsPast } from "./undo-plan";
import { useFirst } from "./use-first";

export const KEYS_SHOWN = 4;
const LANES = 3;
const SMALL_BYTES = 64 << 10;
const BUDGET_BYTES = 4 << 20;

/** Reads the values of one list, a few at a time. The history does not tell their sizes beforehand. */
export class Reader {
  readonly inTurn = createQueue(LANES);
  private readonly large = new Set<string>();
  private spentBytes = 0;

  /** Keys that have proved large give way first, so that one busy document does not hide the others. */
  affords(source: string): boolean {
    return this.spentBytes < (this.large.has(source) ? BUDGET_BYTES : 4 * BUDGET_BYTES);
  }

  spend(source: string, values: (Bytes | undefined)[]): void {
    const bytes = values.reduce((sum, value) => sum + (value?.length ?? 0), 0);
    if (bytes <= SMALL_BYTES) return;
    this.large.add(source);
    this.spentBytes += bytes;
  }
}

/** Null means that the budget is spent. */
function useOnce<T>(reader: Reader, source: string, read: (signal: AbortSignal) => Promise<T>): Load<T | null> {
  return useFirst((signal) => reader.inTurn(async () => (reader.affords(source) ? read(signal) : null)), []);
}

export interface Shared {
  reader: Reader;
  naming: Naming;
}

export function ChangeRows({ change, reader, naming }: Shared & { change: Change }) {
  const { key, revision } = change;
  const { data, error } = useOnce(reader, key, async (signal) => {
    const whole = await withValues(change, signal, true);
    const versions = versionsOf(whole);
    reader.spend(key, versions);
    return { ...(await rowsOf(key, versions, naming, signal)), isKnown: knowsPast(whole) };
  });
  const details = href("activity", { revision, prefix: showKey(key) });
  if (!data) {
    const isLoading = data === undefined && !error;
    return (
      <Line name={key} naming={naming}>
        {isLoading ? <span class="muted" aria-busy="true">Loading…</span> : <a href={details}>Show the change</a>}
      </Line>
    );
  }
  const { rows, more, isKnown } = data;
  return (
    <>
      {rows.map((row) => (
        <Line key={`${row.path} ${row.texts}`} name={key} naming={naming} label={row.label}>
          <Values row={row} absent={isKnown ? undefined : "Unknown"} />
          {isKnown && row.texts.length > 0 && (
            <Undo change={change} naming={naming} label={row.label} path={rows.length > 1 ? row.path : undefined} />
          )}
        </Line>
      ))}
      {more > 0 && <More href={details}>{count(more, "more field")}</More>}
    </>
  );
}

export function ReleaseRows({ event: { set, step }, prefix, reader, naming }: Shared & { event: ReleaseEvent; prefix: Bytes }) {
  const { data } = useOnce(reader, set.prefix, async (signal) => {
    const all = (await call("changesets/get", { id: set.id }, { signal, masked: true })).change_set?.differences ?? [];
    reader.spend(set.prefix, all.flatMap(({ base, proposed }) => [base, proposed]));
    const differences = all.filter(({ key }) => key.startsWith(prefix));
    const keys: (Rows & { key: Bytes })[] = [];
    for (const { key, base, proposed } of differences.slice(0, KEYS_SHOWN)) {
      const versions: Versions = step.kind === "WITHDRAWN" ? [proposed, base] : [base, proposed];
      keys.push({ key, ...(await rowsOf(key, versions, naming, signal)) });
    }
    return { keys, isCut: differences.length > KEYS_SHOWN || keys.some(({ more }) => more) };
  });
  return (
    <>
      {data?.keys.flatMap(({ key, rows }) =>
        rows.map((row) => (
          <Line key={`${key} ${row.path} ${row.texts}`} name={key} naming={naming} label={row.label}>
            <Values row={row} />
          </Line>
        )),
      )}
      {data?.isCut && <More href={href("changes", { id: set.id })}>more</More>}
    </>
  );
}

export function More({ href, children }: { href: string; children: ComponentChildren }) {
  return (
    <small>
      <a href={href}>and {children}</a>
    </small>
  );
}

function Line({ name, naming, label, children }: { name: Bytes; naming: Naming; label?: string; children: ComponentChildren }) {
  const { title, kind } = nameOf(name, naming);
  return (
    <div class="feed-row">
      <div class="feed-field">
        <a href={kind === "Variable" ? rowHref(name, naming.declared) : keyHref(name)} title={showKey(name)}>
          {label || title}
        </a>
        <small>
          <Place name={name} naming={naming}>
            {showKey(name)} ·
          </Place>{" "}
          {label ? title : kind}
        </small>
      </div>
      {children}
    </div>
  );
}

function Values({ row: { texts, isSecret, note }, absent }: { row: Row; absent?: string }) {
  const [before, after] = texts.map((text) => text && (isSecret ? <Masked /> : text));
  return (
    <div>
      {texts.length > 0 && <Transition before={before} after={after} absent={absent} />}
      {note && <small>{note}</small>}
    </div>
  );
}

export function Undo({ change, naming, label, path }: { change: Change; naming: Naming; label?: string; path?: string[] }) {
  const [isOpen, setOpen] = useState(false);
  const { title, kind } = nameOf(change.key, naming);
  // A key that expired has no author, and would return without its lease.
  const { user, client, address } = change.author ?? {};
  if (!mayWrite(change.key) || !kind || (change.kind === "DELETE" && !user && !client && !address)) return null;
  return (
    <>
      <Button small icon="undo" label={`Undo the change of ${label || title}`} onClick={() => setOpen(true)}>
        Undo
      </Button>
      {isOpen && <UndoDialog revisions={[change.revision]} part={{ key: change.key, path, name: label || title }} onClose={() => setOpen(false)} />}
    </>
  );
}
