// A setting in the table: a few of its fields, first those that differ between the environments.
import { useMemo } from "preact/hooks";
import type { KeyValue } from "../../api";
import type { BoundSchema } from "../../api/schemas";
import { hasMasked } from "../../api/secrets";
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { isSealed, plainText, visible } from "../../lib/values";
import { Masked } from "../../ui";
import { describe, type Field, isGroup, readFields, trailOf } from "../key/form/fields";
import { same } from "../key/form/json";
import { Shape } from "../key/form/shape";

const FIELDS_SHOWN = 4;
const MAX_LENGTH = 200;

interface Setting {
  stored: KeyValue;
  root?: Field;
  /** By their pointers. A list counts as one. */
  leaves: Map<string, Field>;
}

const isSecret = (field?: Field) => isSealed(field?.json?.raw as Bytes | undefined);

function leavesOf(field: Field): Field[] {
  if (field.json?.type === "object" && field.json.parts.size && !isSecret(field)) return field.fields.flatMap(leavesOf);
  return field.json ? [field] : [];
}

export function useSettings(values: (KeyValue | undefined)[], schemas: BoundSchema[] | undefined): (Setting | undefined)[] {
  function read(stored: KeyValue): Setting {
    const root = readFields(stored.key, plainText(stored.value) ?? "", Shape.ofKey(schemas ?? [], stored.key));
    return { stored, root, leaves: new Map((root ? leavesOf(root) : []).map((field) => [field.pointer, field])) };
  }
  return useMemo(() => values.map((stored) => stored && read(stored)), [schemas, values.length, ...values]);
}

function wordsFor({ json, shape, fields }: Field): string {
  if (!json) return "";
  if (json.parts.size)
    return fields.some((each) => isGroup(each.json)) ? count(fields.length, "item") : fields.map(wordsFor).join(", ");
  const title = shape.choices.find((choice) => same(choice.json, json))?.title;
  return title ? visible(title) : describe(json);
}

interface SettingProps {
  setting: Setting;
  /** The setting in each environment. */
  all: (Setting | undefined)[];
}

export function SettingValue({ setting, all }: SettingProps) {
  const { stored, leaves } = setting;
  const present = all.flatMap((each) => each?.leaves ?? []);
  function differs({ pointer, json }: Field) {
    const others = present.filter((each) => !each.has("")).map((each) => each.get(pointer));
    return !others.some(isSecret) && others.some((other) => !same(other?.json, json));
  }
  const fields = [...new Map(present.flatMap((each) => [...each])).values()].filter(({ parent }) => parent);
  const shown = [...new Set([...fields.filter(differs), ...fields])].slice(0, FIELDS_SHOWN);
  function show(field?: Field) {
    if (isSecret(field)) return <Masked />;
    const text = field ? wordsFor(field) : plainText(stored.value);
    if (text === undefined) return "Binary data";
    if (field?.json?.type === "other" || hasMasked(field?.json?.raw ?? stored.value))
      return <em>Open to see</em>;
    return visible(text.slice(0, MAX_LENGTH)) || "Empty";
  }
  return (
    <>
      {leaves.has("") || !leaves.size ? (
        <span class="matrix-text">{show(leaves.get(""))}</span>
      ) : (
        <span>
          {shown.map((field) => {
            const value = leaves.has(field.pointer) ? show(leaves.get(field.pointer)) : "Not set";
            return (
              <span key={field.pointer} class="matrix-text">
                <span class="muted">
                  {trailOf(field)
                    .map(({ label }) => label)
                    .join(" › ")}
                  :
                </span>{" "}
                {differs(field) ? <mark>{value}</mark> : value}
              </span>
            );
          })}
          {fields.length > shown.length && <small>and {count(fields.length - shown.length, "more field")}</small>}
        </span>
      )}
    </>
  );
}
