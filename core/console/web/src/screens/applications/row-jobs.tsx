// The ticked rows of the table, and the dialogs that promote or delete rows.
import { signal } from "@preact/signals";
import { useLayoutEffect } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { mayWrite } from "../../state/session";
import { Button } from "../../ui";
import type { Contents } from "./contents";
import { DeleteRows } from "./delete-rows";
import { openEditor } from "./focus";
import { PromoteRows } from "./promote-rows";
import type { Row } from "./rows";

type Job = { rows: Row[] } & ({ kind: "promote"; source: Bytes; target: Bytes } | { kind: "delete"; ticked?: Bytes[] });

/** The open dialog. */
export const job = signal<Job | undefined>(undefined);
/** The ids of the ticked rows. */
export const selected = signal<ReadonlySet<string>>(new Set());

export function tick(rows: Row[], isOn: boolean): void {
  const ids = new Set(selected.value);
  for (const { id } of rows) {
    if (isOn) ids.add(id);
    else ids.delete(id);
  }
  selected.value = ids;
}

/** The heading of the names. A ticked row that the filter hides does not count. */
export function RowJobs({ rows, columns }: { rows: Row[]; columns: Bytes[] }) {
  const writable = rows.filter(({ keys }) => keys.some(mayWrite));
  const ticked = writable.filter(({ id }) => selected.value.has(id));
  const hasAll = ticked.length === writable.length;
  const [source, target] = columns.slice(-2);
  const promotable = ticked.filter(({ isShared }) => !isShared);
  if (!writable.length) return <>Name</>;
  return (
    <div class="row matrix-jobs" data-has-rows={ticked.length > 0}>
      <input type="checkbox" aria-label="Select all" checked={hasAll} onChange={() => tick(writable, !hasAll)} />
      {ticked.length ? ticked.length : "Name"}
      {!ticked.length && <small>Tick rows to {target ? "promote or delete" : "delete"} them.</small>}
      {source && target && promotable.length > 0 && (
        <Button small onClick={() => (job.value = { kind: "promote", rows: promotable, source, target })}>
          Promote
        </Button>
      )}
      {ticked.length > 0 && (
        <Button small onClick={() => (job.value = { kind: "delete", rows: ticked })}>
          Delete
        </Button>
      )}
    </div>
  );
}

export function JobDialog({ contents }: { contents: Contents }) {
  function onClose() {
    job.value = undefined;
  }
  function onDone() {
    openEditor();
    selected.value = new Set();
  }
  // Another application has other rows.
  useLayoutEffect(
    () => () => {
      onClose();
      onDone();
    },
    [],
  );

  if (!job.value) return null;
  if (job.value.kind === "promote") return <PromoteRows {...job.value} contents={contents} onPromoted={onDone} onClose={onClose} />;
  return <DeleteRows {...job.value} contents={contents} onDeleted={onDone} onClose={onClose} />;
}
