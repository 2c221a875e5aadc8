// Adds a new variable, or pasted lines, to the draft of several environments.
import { useState } from "preact/hooks";
import { examineValues, type NamedValue, readLines, type TypedValue } from "../../api/variables";
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { addToDraft, draftByKey, removeFromDraft } from "../../state/draft";
import { Button, Checkbox, Dialog, Field, TextField, toast } from "../../ui";
import { EnvironmentChoices, requireChoice, useChoices } from "./choices";
import type { Contents } from "./contents";
import { lastName, titleOf } from "./environments";
import { isStored, variableEntry } from "./stage";
import { ValueFields } from "./variable-fields";

interface Props {
  contents: Contents;
  /** The prefixes of the environments whose variables the user may change. */
  writable: Bytes[];
  /** Receives the path of the first row that has entered the draft. */
  onAdded: (path?: string) => void;
  onClose: () => void;
}

function add({ contents, onAdded }: Props, chosen: Bytes[], values: NamedValue[]): void {
  const entriesOf = ({ name, ...typed }: NamedValue) =>
    chosen.map((prefix) => {
      const key = `${prefix}env/${name}` as Bytes;
      const staysSecret = typed.secrecy === "AUTOMATIC" && draftByKey.peek().get(key)?.typed?.secrecy === "SECRET";
      return variableEntry(contents, key, staysSecret ? { ...typed, secrecy: "SECRET" } : typed);
    });
  const entries = values.flatMap(entriesOf);
  const changed = entries.filter((entry) => !isStored(contents, entry));
  removeFromDraft(...entries.map(({ key }) => key));
  addToDraft(...changed);
  if (changed.length < entries.length) toast(`${count(entries.length - changed.length, "value is", "values are")} stored already.`);
  const first = values.find((value) => entriesOf(value).some((entry) => !isStored(contents, entry)));
  onAdded(first && `env/${first.name}`);
}

export function NewVariable(props: Props) {
  const { contents, writable, onClose } = props;
  const choices = useChoices(writable);
  const [typedName, setName] = useState("");
  const [value, setValue] = useState<TypedValue>({ text: "", syntax: "unknown", secrecy: "AUTOMATIC", isHidden: false });
  async function submit() {
    const name = typedName.trim();
    const chosen = requireChoice(choices);
    const examined = await examineValues(titleOf(chosen[0]), [{ ...value, name }]);
    const taken = chosen.find((prefix) => contents.entries.has(`${prefix}env/${name}` as Bytes));
    if (taken) throw new Error(`${name} already exists in ${lastName(taken)}. Change it in the table.`);
    add(props, chosen, [{ ...value, name, isHidden: !!examined.get(name)?.looksSecret }]);
  }
  return (
    <Dialog title="New variable" action="Add to draft" onSubmit={submit} onClose={onClose}>
      <TextField required mono label="Name" placeholder="For example, MAIL_HOST" value={typedName} onChange={setName} />
      <ValueFields label="Value" value={value} onChange={(part) => setValue({ ...value, ...part })} />
      <EnvironmentChoices {...choices} />
    </Dialog>
  );
}

export interface Pasted {
  text: string;
  /** The environment of the cell into which it was pasted. */
  prefix?: Bytes;
  /** That field, which may want the text as it is. */
  field?: HTMLInputElement | HTMLTextAreaElement;
}

export function PasteVariables({ pasted: { text, prefix, field }, ...props }: Props & { pasted: Pasted }) {
  const choices = useChoices(props.writable, prefix ? [prefix] : []);
  const [lines, setLines] = useState(text);
  const [encrypts, setEncrypts] = useState(false);
  async function submit() {
    const chosen = requireChoice(choices);
    const values = await readLines(lines);
    if (!values.length) throw new Error("There is no line of the form NAME=value.");
    const repeated = values.find(({ name }, at) => values.findIndex((each) => each.name === name) < at);
    if (repeated) throw new Error(`${repeated.name} has two lines. Remove one of them.`);
    add(props, chosen, encrypts ? values.map((value) => ({ ...value, secrecy: "SECRET" })) : values);
  }
  function pasteAsText() {
    field?.setRangeText(text, field.selectionStart ?? 0, field.selectionEnd ?? 0, "end");
    field?.dispatchEvent(new Event("input", { bubbles: true }));
    props.onClose();
  }
  const asText = field && <Button onClick={pasteAsText}>It is one value</Button>;
  return (
    <Dialog title="Paste variables" action="Add to draft" extra={asText} onSubmit={submit} onClose={props.onClose}>
      <Field label="Lines" hint="As in a .env file. They add or change these variables, and leave the others alone.">
        <textarea
          required
          class="mono"
          rows={7}
          placeholder={"DB_USERNAME=shop\nDB_PASSWORD='…'"}
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          value={lines}
          onInput={(event) => setLines(event.currentTarget.value)}
        />
      </Field>
      <EnvironmentChoices {...choices} />
      <Checkbox label="Encrypt all of them, not only the likely secrets" checked={encrypts} onChange={setEncrypts} />
    </Dialog>
  );
}
