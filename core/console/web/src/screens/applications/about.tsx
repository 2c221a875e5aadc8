// What a row of the table means, who gets it, and who has changed it last.
import { useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { visible } from "../../lib/values";
import { mayWrite } from "../../state/session";
import { Dialog, TextField } from "../../ui";
import { Readers } from "../arrival";
import { LastChange } from "../key/last-change";
import type { Contents } from "./contents";
import { describe } from "./descriptions";
import { environmentOf, titleOf, variableName } from "./environments";
import type { View } from "./line";
import type { Row } from "./rows";

export function About({ row, view, note = "", onClose }: { row: Row; view: View; note?: string; onClose: () => void }) {
  const [text, setText] = useState<string>();
  // A colleague may have access to only one environment, so each gets the description, also one that is not shown.
  const everywhere = row.isShared ? [] : view.contents.environments.map((prefix) => (prefix + row.path) as Bytes);
  const writable = [...new Set([...row.keys, ...everywhere])].filter(mayWrite);
  const mayEdit = writable.length > 0;
  async function save() {
    if (text !== undefined) await describe(writable, text.replace(/\s+/g, " ").trim());
  }
  return (
    <Dialog title={`About ${row.name}`} action={mayEdit ? "Save the description" : undefined} onSubmit={save} onClose={onClose}>
      {mayEdit && <TextField label="Description" hint="What it means. All its readers see this at once, without a review." value={text ?? note} onChange={setText} />}
      {!mayEdit && <p class={note ? undefined : "muted"}>{visible(note) || "It has no description. Whoever may change it can add one."}</p>}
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
