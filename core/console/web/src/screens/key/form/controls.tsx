// The controls for single values. Each reports JSON text.
import { useMemo, useState } from "preact/hooks";
import { compact, visible } from "../../../lib/values";
import { describe } from "./fields";
import { type Json, retype, same, shownText } from "./json";
import { type NumberField, readNumber } from "./numbers";
import type { Choice } from "./shape";

const MAX_LINE_LENGTH = 70;
/** A spelling checker may send the text to a service, and the text may be a secret. */
const PRIVATE = { autocomplete: "off", autocapitalize: "off", spellcheck: false } as const;

interface ControlProps {
  json: Json;
  attributes: { id: string; disabled: boolean; "aria-invalid": boolean; "aria-describedby": string };
  onChange: (raw: string) => void;
}

export function Choices({ json, attributes, onChange, choices }: ControlProps & { choices: Choice[] }) {
  const all = choices.some((choice) => same(choice.json, json)) ? choices : [{ json }, ...choices];
  // Each keystroke in the form renders every field.
  const options = useMemo(
    () =>
      all.map(({ json, title }, at) => (
        <option key={at} value={at}>
          {visible(title || json.text) || describe(json)}
        </option>
      )),
    [choices, json.raw],
  );
  return (
    <select
      value={all.findIndex((choice) => same(choice.json, json))}
      onChange={(event) => onChange(compact(all[event.currentTarget.selectedIndex]?.json.raw ?? json.raw))}
      {...attributes}
    >
      {options}
    </select>
  );
}

export function Text({ json, attributes, onChange }: ControlProps) {
  const value = shownText(json);
  const lines = value.split("\n").length;
  const isLong = lines > 1 || value.length > MAX_LINE_LENGTH;
  // An input would drop pasted line ends, so a short text has a text area that behaves like one.
  return (
    <>
      <textarea
        rows={isLong ? Math.min(12, lines + 1) : 1}
        cols={Math.min(MAX_LINE_LENGTH, value.length + 2)}
        value={value}
        onInput={(event) => onChange(retype(json, event.currentTarget.value))}
        onKeyDown={(event) => {
          if (event.key !== "Enter" || lines > 1 || event.shiftKey || event.isComposing) return;
          event.preventDefault();
          event.currentTarget.form?.requestSubmit();
        }}
        {...PRIVATE}
        {...attributes}
      />
      {value !== value.trim() && !value.trim().includes("\n") && (
        <small>Begins or ends with a {lines > 1 ? "line break" : "space"}.</small>
      )}
      {visible(value) !== value && <small>Contains invisible characters: {visible(value).slice(0, 200)}</small>}
    </>
  );
}

interface NumberProps extends ControlProps, NumberField {
  /** What the user has typed, if that is no number. */
  invalid: string | undefined;
  /** A phone's keypad for decimals has no minus. */
  unsigned: boolean;
  onInvalid: (typed: string) => void;
}

export function Numeric({ json, attributes, invalid, unsigned, onChange, onInvalid, ...field }: NumberProps) {
  const [typed, setTyped] = useState("");
  // The user's spelling stays for as long as it means the number in the document.
  const reading = readNumber(typed, field);
  const isOwn = invalid === undefined && reading.raw === json.raw;
  function type(text: string) {
    const { raw } = readNumber(text, field);
    setTyped(text);
    if (raw === undefined) onInvalid(text);
    else onChange(raw);
  }
  return (
    <>
      <input
        class="number"
        inputMode={unsigned ? "decimal" : undefined}
        value={invalid ?? (isOwn ? typed : json.raw)}
        onInput={(event) => type(event.currentTarget.value)}
        {...PRIVATE}
        {...attributes}
      />
      {isOwn && reading.note && <small role="status">{reading.note}</small>}
    </>
  );
}
