// The controls that change which fields a document has.
import { useState } from "preact/hooks";
import { compact, visible } from "../../../lib/values";
import { Button } from "../../../ui";
import { capitalised, type Field, isGroup } from "./fields";
import { append, type Json, partsOf, pointerTo, remove, replace, same } from "./json";
import { kindTitle, valueOfKind } from "./kinds";
import type { FormState } from "./row";

type Invalid = Record<string, string>;

/** Forgets what was typed in a field and its parts. If it leaves a list, the later items move up. */
export function forget(invalid: Invalid = {}, { pointer, name, parent }: Field, leavesList = false): Invalid {
  const list = `${parent?.pointer}/`;
  const moved = (index: string) => String(Number(index) - Number(Number(index) > Number(name)));
  const kept = Object.entries(invalid).filter(([each]) => !`${each}/`.startsWith(`${pointer}/`));
  const shift = (each: string) =>
    each.startsWith(list) ? list + each.slice(list.length).replace(/^\d+/, moved) : each;
  return Object.fromEntries(kept.map(([each, typed]) => [leavesList ? shift(each) : each, typed]));
}

export const isReadOnly = ({ shape, parent }: Field): boolean => shape.isReadOnly || (!!parent && isReadOnly(parent));

/** The buttons that give a field a value, remove it, or extend a list. */
export function actionsOf(field: Field, { edit: { text, invalid }, writable, onChange }: FormState) {
  const { json, parent, shape, label, name, pointer, kind, kinds = [] } = field;
  const around = parent?.json;
  const isRequired = parent?.shape.required.has(name);
  const isLocked = !writable || (isReadOnly(field) && (!!json || !isRequired));
  function adders(verb: string, object: string, blank: string | undefined, add: (raw: string) => void) {
    const types = blank === undefined ? { " text": '""', " number": "0" } : { "": blank };
    return Object.entries(types).map(([kind, raw]) => (
      <Button small key={kind} icon="plus" label={`${verb}${kind}: ${object}`} onClick={() => add(raw)}>
        {verb + kind}
      </Button>
    ));
  }
  const quiet = (verb: string, onClick: () => void, content = verb) => (
    <Button small kind="quiet" label={`${verb}: ${label}`} onClick={onClick}>
      {content}
    </Button>
  );
  const set = (raw: string) => {
    const next = json ? replace(text, json, raw) : around ? append(text, around, name, raw) : raw;
    onChange({ text: next, invalid: forget(invalid, field) }, pointer);
  };
  const isItem = around?.type === "array";
  const drop = (around: Json, json: Json) =>
    onChange(
      { text: remove(text, around, json), invalid: forget(invalid, field, isItem) },
      isItem ? parent?.pointer : pointer,
    );
  // Without a schema that names a field, the form could not add it again.
  const isOptional = isItem || ((parent?.shape.isMap || parent?.shape.names.includes(name)) && !isRequired);
  const isEmpty = !json || json.type === "null";
  const size = json?.parts.size ?? 0;
  const add = (name: string, raw: string) =>
    json && onChange({ text: append(text, json, name, raw), invalid }, pointerTo(pointer, name));
  const choose = !isEmpty && kinds.length > 0 && (
    <select
      aria-label={`Type: ${label}`}
      disabled={isLocked}
      value={kind ? kinds.indexOf(kind) : -1}
      onChange={(event) => {
        const chosen = kinds[Number(event.currentTarget.value)];
        if (chosen) set(valueOfKind(chosen, json, kind) ?? json.raw);
      }}
    >
      {!kind && <option value={-1}>Other</option>}
      {kinds.map((each, at) => (
        <option key={at} value={at}>
          {capitalised(visible(kindTitle(each)))}
        </option>
      ))}
    </select>
  );
  if (isLocked) return { choose };
  const usual = shape.default;
  return {
    choose,
    fill: isEmpty && adders(parent ? "Set" : "Create", label, shape.blank(), set),
    reset: (
      <>
        {!isEmpty && usual && !same(usual, json) && quiet("Use default", () => set(compact(usual.raw)))}
        {json?.type !== "null" && shape.isNullable && quiet(json ? "Clear" : "Set to no value", () => set("null"))}
      </>
    ),
    clear: json && around && isOptional && (
      <div class="form-action">
        {isItem && isGroup(json)
          ? quiet("Remove item", () => drop(around, json), "Remove")
          : quiet("Remove", () => drop(around, json), "×")}
      </div>
    ),
    extend:
      json?.type === "array"
        ? !shape.item(size).isForbidden &&
          adders("Add", label, shape.item(size).blank(partsOf(json).at(-1)), (raw) => add(String(size), raw))
        : shape.isMap && <NewMember field={field} onAdd={add} />,
  };
}

function NewMember({ field: { json, shape, label }, onAdd }: { field: Field; onAdd: (name: string, raw: string) => void }) {
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  const member = name ? shape.member(name) : undefined;
  const advice = shape.patterns.length ? ` It expects ${visible(shape.patterns.join(" or "))}.` : "";
  const problem = json?.parts.has(name)
    ? "This name is already in use."
    : member?.isForbidden && `The schema does not allow this name.${advice}`;
  const isReady = member && !problem && shape.knows(name);
  function add() {
    if (!isReady) return;
    onAdd(name, member.blank() ?? member.blank(partsOf(json).at(-1)) ?? '""');
    setTyped("");
  }
  return (
    <>
      <input
        aria-label={`New name: ${label}`}
        placeholder="New name"
        spellcheck={false}
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (event.key !== "Enter") return;
          event.preventDefault();
          add();
        }}
      />
      <Button small icon="plus" label={`Add: ${label}`} disabled={!isReady} onClick={add}>
        Add
      </Button>
      {name && problem && <small role="alert">{problem}</small>}
    </>
  );
}
