import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { count, formatNumber } from "../../../lib/format";
import { pretty } from "../../../lib/values";
import { Button, Form, TextField } from "../../../ui";
import type { FieldProblem } from "../problems";
import { changesOf, type Field, flatten, trailOf } from "./fields";
import { type FormState, Row } from "./row";
import "./form.css";

/** Each keystroke renders all rows, so a long form begins with these, and has a search. */
const FIRST_FIELDS = 100;
const SEARCHED_FIELDS = 25;

interface DocumentFormProps extends Pick<FormState, "edit" | "writable" | "onJson"> {
  root: Field;
  /** The fields of the value with which the edit began. */
  original: Field | undefined;
  problems: FieldProblem[];
  onChange: (change: Pick<FormState["edit"], "text" | "invalid">) => void;
  /** The user has pressed Enter in a field. */
  onDone: () => void;
}

/** Shows the text of an edit as fields. Each control changes only its own range of that text. */
export function DocumentForm({ root, original, problems, onChange, onDone, ...state }: DocumentFormProps) {
  const [search, setSearch] = useState("");
  const [limit, setLimit] = useState(FIRST_FIELDS);
  const all = useMemo(() => new Map(flatten(root).map((field) => [field.pointer, field])), [root]);

  // A field stays in view once it has had an error or was added, so that it does not vanish while the user types.
  const pinned = useMemo(() => new Set<string>(), [search]);
  const errors = new Map<string, string[]>();
  for (let { pointer, reason, message } of problems) {
    for (; !all.has(pointer); reason = message) pointer = pointer.slice(0, Math.max(0, pointer.lastIndexOf("/")));
    errors.set(pointer, [...(errors.get(pointer) ?? []), reason]);
    pinned.add(pointer);
  }
  const wanted = search.trim().toLowerCase();
  const has = ({ label, name, shape }: Field) =>
    `${label}\n${name}\n${shape.text("description") ?? ""}`.toLowerCase().includes(wanted);
  const found = [...all.values()].filter((field) => field.parent && (!wanted || trailOf(field).some(has)));
  const kept = [...pinned]
    .flatMap((pointer) => all.get(pointer) ?? [])
    .flatMap((field) => [field, ...field.fields.slice(0, SEARCHED_FIELDS)]);
  const shown = new Set([...found.slice(0, limit), ...kept].flatMap(trailOf));

  const stored = useMemo(() => {
    const changes = (original?.json && changesOf(original, root)) || [];
    // The pointer of a removed item may now be that of the next one.
    const own = changes.filter(({ before, after }) => after || !all.get(before?.pointer ?? "")?.json);
    return new Map(own.map(({ before, after }) => [(after ?? before)?.pointer ?? "", before]));
  }, [original, root]);

  // The button that adds or removes a field disappears or moves, so the keyboard goes on at that field.
  const element = useRef<HTMLDivElement>(null);
  const focus = useRef<string | undefined>(undefined);
  useLayoutEffect(() => {
    const rows = focus.current === undefined ? [] : element.current?.querySelectorAll<HTMLElement>("[data-pointer]");
    const row = [...(rows ?? [])].find((each) => each.dataset.pointer === focus.current);
    const target = row?.querySelector<HTMLElement>(".form-control :is(input, textarea, select, button)") ?? row;
    target?.focus();
    if (target instanceof HTMLInputElement || target instanceof HTMLTextAreaElement) target.select();
    focus.current = undefined;
  }, [root]);
  const change: FormState["onChange"] = ({ text, invalid }, pointer) => {
    focus.current = pointer;
    if (pointer !== undefined) pinned.add(pointer);
    onChange({ text: pointer !== undefined && state.edit.format === "compact" ? pretty(text) : text, invalid });
  };

  return (
    <div ref={element} class="document-form stack">
      {(all.size > SEARCHED_FIELDS || search) && (
        <TextField
          type="search"
          label="Find a field"
          hint={count(found.length, "field")}
          value={search}
          onChange={setSearch}
        />
      )}
      <Form onSubmit={onDone}>
        <Row field={root} form={{ ...state, shown, errors, stored, onChange: change }} />
        <button type="submit" hidden />
      </Form>
      {found.length > limit && (
        <div>
          <Button onClick={() => setLimit(limit * 3)}>Show more ({formatNumber(found.length - limit)} left)</Button>
        </div>
      )}
    </div>
  );
}
