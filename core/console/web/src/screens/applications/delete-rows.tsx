// Deletes rows of the table in the ticked environments, through the draft.
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { addToDraft, removeFromDraft } from "../../state/draft";
import { mayWrite } from "../../state/session";
import { Dialog } from "../../ui";
import { EnvironmentChoices, requireChoice, useChoices } from "./choices";
import type { Contents } from "./contents";
import { folderOf, type Row } from "./rows";
import { variableEntry } from "./stage";

interface DeleteProps {
  contents: Contents;
  rows: Row[];
  /** The prefixes of the environments that are ticked at first. */
  ticked?: Bytes[];
  onDeleted: () => void;
  onClose: () => void;
}

export function DeleteRows({ contents, rows, ticked, onDeleted, onClose }: DeleteProps) {
  const cells = rows.flatMap((row) => row.keys.filter(mayWrite).map((key) => ({ key, prefix: folderOf(row, key) })));
  const choices = useChoices([...new Set(cells.map(({ prefix }) => prefix))], ticked);
  function remove() {
    const chosen = requireChoice(choices);
    const keys = cells.filter(({ prefix }) => chosen.includes(prefix)).map(({ key }) => key);
    const entries = keys.filter((key) => contents.entries.has(key)).map((key) => variableEntry(contents, key));
    removeFromDraft(...keys);
    addToDraft(...entries);
    onDeleted();
  }
  return (
    <Dialog title={`Delete ${rows.length === 1 ? rows[0]?.name : count(rows.length, "row")}`} action="Add to draft" onSubmit={remove} onClose={onClose}>
      {rows.length > 1 && <p class="mono">{rows.map(({ name }) => name).join(", ")}</p>}
      <p>Programs then use their own default, or for a variable their .env file.</p>
      <EnvironmentChoices {...choices} />
    </Dialog>
  );
}
