// The alternatives of a `oneOf` or `anyOf` that are more than constants, such as two kinds of discount.
import { type Json, parseJson, respell, same } from "./json";
import type { Shape } from "./shape";

export interface Kind {
  /** What the alternative says. */
  own: Shape;
  /** That, and what applies to all alternatives. */
  whole: Shape;
}

/** Says how much a value resembles a shape. It is negative if the shape has another type or other constants. */
function likeness({ choices, types }: Shape, json: Json): number {
  if (choices.length) return choices.some((choice) => same(choice.json, json)) ? 1000 : -1000;
  return !types.length || types.some((type) => type.replace("integer", "number") === json.type) ? 1 : -1000;
}

/** A value need not be valid for its kind, because somebody may be typing it. */
export function kindOf(kinds: Kind[], json: Json | undefined): Kind | undefined {
  const scores = kinds.map(({ own }) => {
    if (!json || (own.names.length && json.type !== "object")) return -Infinity;
    return own.names.reduce(
      (sum, name) => {
        const part = json.parts.get(name);
        return sum + (part ? likeness(own.member(name), part) : own.required.has(name) ? -0.01 : 0);
      },
      likeness(own, json),
    );
  });
  return kinds[scores.indexOf(Math.max(0, ...scores))];
}

/** A member with a single choice, such as `"type": "percent"`, only names its kind. */
export const isTag = ({ own }: Kind, name: string): boolean => own.member(name).choices.length === 1;

export function kindTitle(kind: Kind): string {
  const { own } = kind;
  const tag = own.names.find((name) => isTag(kind, name));
  const values = (tag ? own.member(tag) : own).choices.map(({ json }) => json.text || json.raw);
  const type = own.types.join(" or ").replace("string", "text").replace("array", "list");
  return own.text("title") ?? ((values.length ? values : own.names).slice(0, 3).join(", ") || type);
}

/** Returns a value of a kind. It keeps the members of `old`, except those that belong only to its former kind. */
export function valueOfKind(kind: Kind, old?: Json, former?: Kind): string | undefined {
  const { own, whole } = kind;
  if (!own.names.length) return own.blank(undefined, false);
  const members = new Map<string, string>();
  const needed = own.names.filter((name) => whole.required.has(name) || isTag(kind, name));
  for (const name of [...(needed.length ? needed : own.names), ...whole.required])
    members.set(name, (isTag(kind, name) ? own : whole).member(name).blank(undefined, false) ?? "null");
  for (const [name, part] of old?.type === "object" ? old.parts : []) {
    const stays = own.names.includes(name) ? likeness(own.member(name), part) > 0 : !former?.own.names.includes(name);
    if (stays) members.set(name, part.raw);
  }
  const json = parseJson(`{${[...members].map(([name, raw]) => `${JSON.stringify(name)}:${raw}`).join()}}`);
  return json && respell(json, old?.type === "object" ? [old] : []);
}
