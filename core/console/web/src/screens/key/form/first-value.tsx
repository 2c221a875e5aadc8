import { useState } from "preact/hooks";
import { isJson } from "../../../lib/values";
import { Checkbox, ErrorNotice, Field } from "../../../ui";
import type { FieldProblem } from "../problems";
import { parseJson } from "./json";
import { withDecimalPoint } from "./numbers";

const TYPES: Record<string, string> = { string: "text", boolean: "a switch", null: "no value", array: "a list", object: "a group of fields" };

/** A mistake in a document must be reported, not stored as text. */
function guess(typed: string): string {
  if (!typed || /^\s*[{[]/.test(typed)) return typed;
  return [typed, withDecimalPoint(typed)].find(isJson) ?? JSON.stringify(typed);
}

type FirstValueProps = { text: string; problems: FieldProblem[]; onChange: (text: string) => void };

/** Takes the value of a new key whose type no schema gives. */
export function FirstValue({ text, problems, onChange }: FirstValueProps) {
  const json = parseJson(text);
  const [input, setInput] = useState({ typed: "", asText: false, text: "" });
  const given = { typed: json?.type === "string" ? json.text : text, asText: json?.type === "string" };
  const { typed, asText } = input.text === text ? input : given;
  function enter(typed: string, asText: boolean) {
    const text = asText ? JSON.stringify(typed) : guess(typed);
    setInput({ typed, asText, text });
    onChange(text);
  }
  const type = json && (json.type === "number" ? `the number ${json.raw}` : TYPES[json.type]);
  return (
    <div class="document-form stack">
      <Field label="Value" hint={type ? `Will be saved as ${type}.` : "Text, a number, true or false, or JSON."}>
        <textarea
          rows={Math.min(16, typed.split("\n").length + 1)}
          spellcheck={false}
          aria-invalid={problems.length > 0}
          value={typed}
          onInput={(event) => enter(event.currentTarget.value, asText)}
        />
      </Field>
      {typed && guess(typed) !== JSON.stringify(typed) && (
        <Checkbox label="Keep it as text" checked={asText} onChange={(asText) => enter(typed, asText)} />
      )}
      <ErrorNotice error={problems.map(({ message }) => message).join("\n")} />
    </div>
  );
}
