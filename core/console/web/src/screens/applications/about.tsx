// What a row of the table means, who gets it, and who has changed it last.
import { useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { visible } from "../../lib/values";
import { identity } from "../../state/session";
import { Dialog, TextField } from "../../ui";
import { Readers } from "../arrival";
import { LastChange } from "../key/last-change";
import type { Contents } from "./contents";
import { environmentOf, titleOf, variableKey, variableName } from "./environments";
import type { View } from "./line";
import { writeNote } from "./notes";
import type { Row } from "./rows";

export function About({ row, view, note = "", onClose }: { row: Row; view: View; note?: string; onClose: () => void }) {
  const [text, setText] = useState<string>();
  const isVariable = row.kind === "variables";
  const mayEdit = isVariable && identity.value.root;
  // A colleague may have access to only one environment, so each gets the note.
  async function save() {
    if (text !== undefined) await writeNote(view.declared.map((each) => variableKey(each, row.name)), text.trim());
  }
  return (
    <Dialog title={`About ${row.name}`} action={mayEdit ? "Save the note" : undefined} onSubmit={save} onClose={onClose}>
      {mayEdit && <TextField label="Note" hint="What it means. Everybody who sees the variable can read this." value={text ?? note} onChange={setText} />}
      {!mayEdit && note && <p>{visible(note)}</p>}
      {!mayEdit && !note && isVariable && <p class="muted">It has no note. An administrator can add one here.</p>}
      {row.keys.map((key) => (
        <Use key={key} name={key} row={row} contents={view.contents} />
      ))}
      <small>Hosts do not report whether their code reads it.</small>
    </Dialog>
  );
}

function Use({ name, row, contents: { entries, declared } }: { name: Bytes; row: Row; contents: Contents }) {
  const entry = entries.get(name);
  if (!entry) return null;
  const environment = environmentOf(name, declared);
  const users = [...entries.values()].filter((each) => each.variable?.uses.includes(row.name) && environmentOf(each.name, declared) === environment);
  return (
    <div>
      <strong>{titleOf(name.slice(0, -row.path.length) as Bytes)}</strong> <LastChange stored={{ key: name, mod_revision: entry.mod_revision }} lead="Changed by" />
      <Readers name={name} environment={environment} />
      {users.length > 0 && <p>Used in {users.map((each) => variableName(each.name)).join(", ")}</p>}
    </div>
  );
}
