// The fields that the editor in a cell shares with the dialogs for new and pasted variables.
import { useState } from "preact/hooks";
import type { VariableWriteSecrecy } from "../../api";
import type { TypedValue } from "../../api/variables";
import { Button, Checkbox, Field, Select } from "../../ui";

const MAX_ROWS = 10;

interface ValueFieldsProps {
  label: string;
  value: TypedValue;
  /** The stored value is encrypted. */
  isSecret?: boolean;
  /** The variable exists. Few of those are ever encrypted later, so the choice is only a button. */
  isStored?: boolean;
  onChange: (part: Partial<TypedValue>) => void;
}

export function ValueFields({ label, value: { text, syntax, secrecy, isHidden }, isSecret, isStored, onChange }: ValueFieldsProps) {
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
      {isStored && secrecy === "AUTOMATIC" && !isMasked ? (
        <div>
          <Button small kind="quiet" icon="lock" onClick={() => onChange({ secrecy: "SECRET" })}>
            Encrypt
          </Button>
        </div>
      ) : (
        <Select
          label="Encrypt"
          value={isSecret && secrecy === "AUTOMATIC" ? "SECRET" : secrecy}
          options={[...options, ["SECRET", "Yes"], ["PLAIN", "No"]]}
          onChange={(secrecy) => onChange({ secrecy })}
        />
      )}
    </>
  );
}
