// Lists the flags that no longer decide anything, because all users get the same in every environment.
import { useMemo } from "preact/hooks";
import { draftByKey } from "../../state/draft";
import { mayWrite } from "../../state/session";
import { Badge, Button, Dialog, LoadError, Loading, Paged } from "../../ui";
import { LastChange } from "../key/last-change";
import { type Contents, type Entry, useDetails } from "./contents";
import { rowHref } from "./environments";
import { job } from "./row-jobs";
import { readRows } from "./rows";

/** A missing flag gives the program's default, as one that is off does. */
function verdictOf(entries: (Entry | undefined)[]): string | undefined {
  if (entries.every((entry) => !entry || entry.flag?.enabled === false)) return "off everywhere";
  return entries.every((entry) => entry?.flag?.enabled && entry.flag.audience === "for everybody") ? "on for everybody, everywhere" : undefined;
}

export function StaleFlags({ contents, onClose }: { contents: Contents; onClose: () => void }) {
  const rows = useMemo(() => readRows(contents, contents.environments, new Map(), []).filter(({ kind }) => kind === "flags"), [contents]);
  const { entryOf, error } = useDetails(contents, rows);
  const isRead = rows.every(({ keys }) => keys.every((key) => entryOf(key) || !contents.entries.has(key)));
  const stale = rows.flatMap((row) => {
    const { name, keys } = row;
    const verdict = verdictOf(keys.map(entryOf));
    const [newest] = keys.flatMap((key) => entryOf(key)?.stored ?? []).sort((a, b) => Number(b.mod_revision - a.mod_revision));
    return verdict && newest ? { row, name, verdict, newest } : [];
  });
  stale.sort((a, b) => Number(a.newest.mod_revision - b.newest.mod_revision));
  return (
    <Dialog title="Flags to clean up" onClose={onClose}>
      <p class="muted">These give all users the same in each environment that you may read. The oldest comes first. Remove a flag from your code before you delete it.</p>
      <LoadError error={error} />
      {isRead ? !stale.length && <p>There is no such flag.</p> : !error && <Loading />}
      <Paged items={stale}>
        {(shown) =>
          shown.map(({ row, name, verdict, newest }) => (
            <p key={newest.key}>
              <a href={rowHref(newest.key, contents.declared)} onClick={onClose}>
                {name}
              </a>{" "}
              is {verdict}. <LastChange stored={newest} lead="Last changed by" />
              {row.keys.some((key) => draftByKey.value.has(key)) ? (
                <Badge tone="warn">In your draft</Badge>
              ) : (
                row.keys.some(mayWrite) && (
                  <Button small label={`Delete ${name}`} onClick={() => (job.value = { kind: "delete", rows: [row], ticked: contents.environments })}>
                    Delete
                  </Button>
                )
              )}
            </p>
          ))
        }
      </Paged>
    </Dialog>
  );
}
