import { useId } from "preact/hooks";
import { visible } from "../../../lib/values";
import type { Edit } from "../../../state/draft";
import { Button, Switch } from "../../../ui";
import { actionsOf, forget, isReadOnly } from "./actions";
import { Choices, Numeric, Text } from "./controls";
import { capitalised, describe, describeField, type Field, isGroup } from "./fields";
import { type Json, replace, same } from "./json";
import { isTag } from "./kinds";

const MAX_COLUMNS = 4;

/** What all rows of a form share. The maps are by pointer. */
export interface FormState {
  edit: Edit;
  writable: boolean;
  shown: Set<Field>;
  errors: Map<string, string[]>;
  /** The stored values of the edited fields. */
  stored: Map<string, Field | undefined>;
  /** `focus` is given if fields come or go. */
  onChange: (change: Pick<Edit, "text" | "invalid">, focus?: string) => void;
  onJson: () => void;
}

/** Only the style differs, so a control keeps the focus when its list changes the layout. */
function layoutOf({ json, fields }: Field): "chips" | "table" | "block" {
  const [first] = fields;
  const isSimple = (field: Field) => !isGroup(field.json) && !field.kinds?.length;
  const columns = (item?: Field) => item?.fields.map(({ name }) => name).join();
  if (json?.type !== "array" || fields.some(({ shape }) => shape !== first?.shape || shape.text("description")))
    return "block";
  if (fields.every(isSimple)) return "chips";
  const isRow = (item: Field) => item.fields.length <= MAX_COLUMNS && item.fields.every(isSimple);
  return fields.every((item) => isRow(item) && columns(item) === columns(first)) ? "table" : "block";
}

export function Row({ field, form }: { field: Field; form: FormState }) {
  const id = useId();
  const { json, shape, label, pointer, parent, kind } = field;
  const { text, invalid } = form.edit;
  const { choose, fill, reset, clear, extend } = actionsOf(field, form);
  const errors = form.errors.get(pointer);
  const description = shape.text("description");
  const about = description && <small id={`${id}-about`}>{visible(description)}</small>;
  const problem = errors && (
    <small class="form-error" role="alert" tabIndex={-1} data-invalid>
      {errors.join(" ")}
    </small>
  );
  if (json && isGroup(json)) {
    const repeatsKind = ({ name, json }: Field) =>
      kind && isTag(kind, name) && same(kind.own.member(name).choices[0]?.json, json);
    const rows = field.fields.filter((each) => form.shown.has(each) && !repeatsKind(each));
    return (
      <fieldset class={`form-group form-${layoutOf(field)}`} aria-label={label} data-pointer={pointer} tabIndex={-1}>
        {(parent || about || problem || choose) && (
          <div class="form-heading">
            <div class="form-label">
              {parent && <strong>{label}</strong>}
              {about}
              {problem}
              {parent && <div class="form-notes">{reset}</div>}
            </div>
            {choose && <div class="form-control">{choose}</div>}
            {clear}
          </div>
        )}
        <div class="form-rows">
          {rows.map((each) => (
            <Row key={each.pointer} field={each} form={form} />
          ))}
          {(extend || !field.fields.length) && (
            <div class="form-end row">
              {!field.fields.length && <span class="muted">{describe(json)}</span>}
              {extend}
            </div>
          )}
        </div>
      </fieldset>
    );
  }

  function control(json: Json) {
    const described = `${description ? `${id}-about ` : ""}${id}-notes`;
    const common = {
      json,
      attributes: {
        id,
        disabled: !form.writable || isReadOnly(field),
        "aria-invalid": !!errors,
        "aria-describedby": described,
      },
      onChange: (raw: string) => form.onChange({ text: replace(text, json, raw), invalid: forget(invalid, field) }),
    };
    // A text must not turn into a choice of another alternative while somebody types it.
    const isTyping = kind && document.activeElement?.id === id && document.activeElement.tagName !== "SELECT";
    if (shape.choices.length && !isTyping) return <Choices {...common} choices={shape.choices} />;
    if (json.type === "boolean")
      return <Switch {...common.attributes} checked={json.raw === "true"} onChange={(on) => common.onChange(String(on))} />;
    if (json.type === "string") return <Text {...common} />;
    const onInvalid = (typed: string) => form.onChange({ text, invalid: { ...invalid, [pointer]: typed } });
    const unsigned = shape.isUnsigned;
    const number = { stored: (form.stored.has(pointer) ? stored?.json : json)?.raw, integer: shape.isInteger, unsigned };
    return <Numeric {...common} {...number} invalid={invalid?.[pointer]} onInvalid={onInvalid} />;
  }
  const hasControl = json && json.type !== "other" && (json.type !== "null" || shape.choices.length > 0);
  const stored = form.stored.get(pointer);
  return (
    <div class={form.stored.has(pointer) ? "form-row edited" : "form-row"} data-pointer={pointer}>
      <div class="form-label">
        {hasControl ? <label for={id}>{label}</label> : <strong>{label}</strong>}
        {about}
      </div>
      <div class="form-control">
        {choose}
        {hasControl ? (
          control(json)
        ) : json?.type === "other" ? (
          <div class="row muted">
            The form cannot show this part.
            <Button small onClick={form.onJson}>
              Show as JSON
            </Button>
          </div>
        ) : (
          <div class="row muted">
            {json ? describe(json) : "Not set"}
            {fill}
          </div>
        )}
        <div id={`${id}-notes`} class="form-notes">
          {problem}
          {json?.type === "number" && shape.bounds && !errors && <small class="form-hint">{capitalised(shape.bounds)}.</small>}
          {shape.default && !isGroup(shape.default) && (
            <small class="form-hint ellipsis">Default: {describeField({ ...field, json: shape.default })}</small>
          )}
          {shape.isReadOnly && <small>Read only</small>}
          {stored && <small class="ellipsis">Was {describeField(stored)}</small>}
          {reset}
        </div>
      </div>
      {clear}
    </div>
  );
}
