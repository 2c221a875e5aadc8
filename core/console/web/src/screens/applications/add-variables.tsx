// Adds a new variable, or pasted lines, to the draft of several environments.
import { useState } from "preact/hooks";
import type { Environment } from "../../api";
import { examineValues, type NamedValue, readLines, type TypedValue } from "../../api/variables";
import { count } from "../../lib/format";
import { addToDraft, draftByKey, removeFromDraft } from "../../state/draft";
import { Checkbox, Dialog, Field, TextField, toast } from "../../ui";
import type { Contents } from "./contents";
import { variableKey } from "./environments";
import { isStored, variableEntry } from "./stage";
import { EnvironmentChoices, ValueFields } from "./variable-fields";

interface Props {
  contents: Contents;
  writable: Environment[];
  /** Receives the name of the first variable that has entered the draft. */
  onAdded: (name: string) => void;
  onClose: () => void;
}

/** Nothing is ticked where there is a choice, so that production's password never lands in staging by default. */
const useChosen = (writable: Environment[]) => useState(writable.length === 1 ? writable : []);

function add({ contents, onAdded }: Props, chosen: Environment[], values: NamedValue[]): void {
  const entriesOf = ({ name, ...typed }: NamedValue) =>
    chosen.map((each) => {
      const key = variableKey(each, name);
      const staysSecret = typed.secrecy === "AUTOMATIC" && draftByKey.peek().get(key)?.typed?.secrecy === "SECRET";
      return variableEntry(contents, key, staysSecret ? { ...typed, secrecy: "SECRET" } : typed);
    });
  const entries = values.flatMap(entriesOf);
  const changed = entries.filter((entry) => !isStored(contents, entry));
  removeFromDraft(...entries.map(({ key }) => key));
  addToDraft(...changed);
  if (changed.length < entries.length) toast(`${count(entries.length - changed.length, "value is", "values are")} stored already.`);
  const first = values.find((value) => entriesOf(value).some((entry) => !isStored(contents, entry)));
  if (first) onAdded(first.name);
}

export function NewVariable(props: Props) {
  const { contents, writable, onClose } = props;
  const [chosen, setChosen] = useChosen(writable);
  const [typedName, setName] = useState("");
  const [value, setValue] = useState<TypedValue>({ text: "", syntax: "unknown", secrecy: "AUTOMATIC", isHidden: false });
  async function submit() {
    const name = typedName.trim();
    if (!chosen[0]) throw new Error("Tick at least one environment.");
    const examined = await examineValues(chosen[0].name, [{ ...value, name }]);
    const taken = chosen.find((each) => contents.entries.has(variableKey(each, name)));
    if (taken) throw new Error(`${name} already exists in ${taken.name}. Change it in the table.`);
    add(props, chosen, [{ ...value, name, isHidden: !!examined.get(name)?.looksSecret }]);
  }
  return (
    <Dialog title="New variable" action="Add to draft" onSubmit={submit} onClose={onClose}>
      <TextField required mono label="Name" placeholder="For example, MAIL_HOST" value={typedName} onChange={setName} />
      <ValueFields label="Value" value={value} onChange={(part) => setValue({ ...value, ...part })} />
      <EnvironmentChoices legend="Environments" all={writable} chosen={chosen} onChange={setChosen} />
    </Dialog>
  );
}

export function PasteVariables({ pasted, ...props }: Props & { pasted: string }) {
  const [chosen, setChosen] = useChosen(props.writable);
  const [lines, setLines] = useState(pasted);
  const [encrypts, setEncrypts] = useState(false);
  async function submit() {
    if (!chosen.length) throw new Error("Tick at least one environment.");
    const values = await readLines(lines);
    if (!values.length) throw new Error("There is no line of the form NAME=value.");
    const repeated = values.find(({ name }, at) => values.findIndex((each) => each.name === name) < at);
    if (repeated) throw new Error(`${repeated.name} has two lines. Remove one of them.`);
    add(props, chosen, encrypts ? values.map((value) => ({ ...value, secrecy: "SECRET" })) : values);
  }
  return (
    <Dialog title="Paste variables" action="Add to draft" onSubmit={submit} onClose={props.onClose}>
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
      <EnvironmentChoices legend="Environments" all={props.writable} chosen={chosen} onChange={setChosen} />
      <Checkbox label="Encrypt all of them, not only the likely secrets" checked={encrypts} onChange={setEncrypts} />
    </Dialog>
  );
}
