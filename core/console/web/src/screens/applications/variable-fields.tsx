// The fields that the editor in a cell shares with the dialogs for new and pasted variables.
import { useState } from "preact/hooks";
import type { Environment, VariableWriteSecrecy } from "../../api";
import type { TypedValue } from "../../api/variables";
import { Checkbox, Field, Select } from "../../ui";
import { lastName, prefixOf } from "./environments";

const MAX_ROWS = 10;

interface ValueFieldsProps {
  label: string;
  value: TypedValue;
  /** The stored value is encrypted. */
  isSecret?: boolean;
  onChange: (part: Partial<TypedValue>) => void;
}

export function ValueFields({ label, value: { text, syntax, secrecy, isHidden }, isSecret, onChange }: ValueFieldsProps) {
  const [isShown, setShown] = useState(false);
  const isMasked = secrecy === "SECRET" || (secrecy === "AUTOMATIC" && isHidden);
  const options: [VariableWriteSecrecy, string][] = isSecret ? [] : [["AUTOMATIC", "If it looks like a secret"]];
  return (
    <>
      <Field label={label}>
        <textarea
          class={`mono variable-input ${isMasked && !isShown ? "masked-input" : ""}`}
          rows={Math.min(MAX_ROWS, text.split("\n").length)}
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          value={text}
          onKeyDown={(event) => {
            if (event.key !== "Enter" || event.shiftKey || event.isComposing || text.includes("\n")) return;
            event.preventDefault();
            event.currentTarget.form?.querySelector<HTMLElement>("[type=submit]")?.click();
          }}
          onInput={(event) => onChange({ text: event.currentTarget.value })}
        />
      </Field>
      {isMasked && <Checkbox label="Show what I type" checked={isShown} onChange={setShown} />}
      {text.includes("${") && (
        <Checkbox
          label="Keep it as typed, without references to other variables"
          checked={syntax === "literal"}
          onChange={(isLiteral) => onChange({ syntax: isLiteral ? "literal" : "template" })}
        />
      )}
      <Select
        label="Encrypt"
        value={isSecret && secrecy === "AUTOMATIC" ? "SECRET" : secrecy}
        options={[...options, ["SECRET", "Yes"], ["PLAIN", "No"]]}
        onChange={(secrecy) => onChange({ secrecy })}
      />
    </>
  );
}

interface ChoicesProps {
  legend: string;
  all: Environment[];
  chosen: Environment[];
  onChange: (chosen: Environment[]) => void;
}

export function EnvironmentChoices({ legend, all, chosen, onChange }: ChoicesProps) {
  const isChosen = ({ name }: Environment) => chosen.some((each) => each.name === name);
  return (
    <fieldset class="choices">
      <legend>{legend}</legend>
      {all.map((environment) => (
        <Checkbox
          key={environment.name}
          label={lastName(prefixOf(environment))}
          checked={isChosen(environment)}
          onChange={(isOn) => onChange(all.filter((each) => (each === environment ? isOn : isChosen(each))))}
        />
      ))}
    </fieldset>
  );
}
