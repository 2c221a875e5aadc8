import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { isSealed, plainText, visible } from "../../lib/values";
import { describe, type Field, readFields } from "./form/fields";
import { same } from "./form/json";
import { Shape } from "./form/shape";

export { titleOf } from "./form/fields";

const MAX_LENGTH = 160;

function inWords({ json, shape, fields, parent }: Field): string {
  const parts = fields.filter((each) => each.json);
  const title = shape.choices.find((choice) => same(choice.json, json))?.title;
  if (!json || json.type === "other") return "…";
  if (title || !parts.length) return title || json.text || describe(json);
  if (json.type === "array")
    return parts.some((each) => each.fields.length) ? count(parts.length, "item") : parts.map(inWords).join(", ");
  return parent ? count(parts.length, "field") : parts.map((each) => `${each.label}: ${inWords(each)}`).join(" · ");
}

/** Returns one line for a list, such as "Shipping fee: 4.90 · Countries: DE, AT". */
export function summarise(key: Bytes, value: Bytes, shape = Shape.of([])): string {
  if (isSealed(value)) return "Encrypted";
  const text = plainText(value) ?? "Binary data";
  const root = readFields(key, text, shape);
  const line = (root?.json ? inWords(root) : text).replace(/\s+/g, " ");
  return visible(line.length > MAX_LENGTH ? `${line.slice(0, MAX_LENGTH)}…` : line);
}
