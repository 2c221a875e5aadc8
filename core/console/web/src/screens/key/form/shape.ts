// What the schemas say about one place in a document. It only chooses labels and controls: the store validates.
import type { Schema } from "../../../api";
import type { BoundSchema } from "../../../api/schemas";
import { type Bytes, contains, toText } from "../../../lib/bytes";
import { compact } from "../../../lib/values";
import { find, type Json, parseJson, partsOf } from "./json";
import { type Kind, kindOf, valueOfKind } from "./kinds";

/** Returns whether a name matches a regular expression, or undefined while that is unknown. */
export type Matcher = (pattern: string, name: string) => boolean | undefined;

/** A subschema, with the schema in which its references are resolved. */
interface Source {
  json: Json;
  root: Json | undefined;
}

export interface Choice {
  json: Json;
  title?: string;
}

const BLANKS = new Map(Object.entries({ string: '""', boolean: "false", array: "[]" }));
const BOUNDS = {
  minimum: "at least",
  exclusiveMinimum: "more than",
  maximum: "at most",
  exclusiveMaximum: "less than",
};
const MAX_CHOICES = 1000;
const MAX_KINDS = 50;

/** A longer list in a schema is ignored, so its field gets the control of its type. */
const listed = (list: Json | undefined) => (list && list.parts.size <= MAX_CHOICES ? partsOf(list) : []);
const alternativesOf = ({ parts }: Json) => listed(parts.get("oneOf") ?? parts.get("anyOf"));
const isNull = ({ parts }: Json) => parts.get("type")?.text === "null";

/** Returns the subschemas that apply wherever this one does. */
function included({ json, root }: Source): Json[] {
  const reference = json.parts.get("$ref")?.text ?? "";
  const pointer = new URLSearchParams(`=${reference.replace(/[+&]/g, encodeURIComponent)}`).get("") ?? "";
  const target = /^#(\/|$)/.test(pointer) ? find(root, pointer) : undefined;
  // "This or null" is how generators write an optional value.
  const others = alternativesOf(json).filter((each) => !isNull(each));
  return [...(target ? [target] : []), ...listed(json.parts.get("allOf")), ...(others.length === 1 ? others : [])];
}

export class Shape {
  private readonly sources: Source[];
  private readonly below = new Map<string, Shape>();
  private knownKinds?: Kind[];
  /** The names of the members that the schemas describe or require. */
  readonly names: string[];
  readonly required: Set<string>;
  readonly choices: Choice[];

  /** The schema with the narrowest pattern gives the labels. */
  static of(schemas: Schema[], matches?: Matcher): Shape {
    const width = ({ pattern }: Schema) => (pattern.endsWith("*") ? 1 / pattern.length : 0);
    const roots = [...schemas]
      .sort((a, b) => width(a) - width(b))
      .flatMap(({ schema }) => parseJson(toText(schema) ?? "") ?? []);
    return new Shape(roots.map((root) => ({ json: root, root })), matches);
  }

  static ofKey(all: BoundSchema[], key: Bytes): Shape {
    return Shape.of(all.filter((schema) => contains(schema, key)));
  }

  private constructor(
    sources: Source[],
    private readonly matches?: Matcher,
  ) {
    // A map also visits the entries that are added meanwhile, and each only once.
    const all = new Map(sources.map((source) => [source.json, source]));
    for (const source of all.values()) for (const json of included(source)) all.set(json, { ...source, json });
    this.sources = [...all.values()];
    this.required = new Set(
      this.all("required")
        .flatMap(partsOf)
        .map(({ text }) => text),
    );
    this.names = [...new Set([...this.all("properties").flatMap(({ parts }) => [...parts.keys()]), ...this.required])];
    this.choices = this.findChoices();
  }

  private all(keyword: string): Json[] {
    return this.sources.flatMap(({ json }) => json.parts.get(keyword) ?? []);
  }

  private findChoices(): Choice[] {
    const [values] = this.all("enum");
    if (values) return listed(values).map((json) => ({ json }));
    for (const source of this.sources) {
      const alternatives = alternativesOf(source.json);
      const choices = alternatives.flatMap(({ parts }) => {
        const json = parts.get("const");
        return json ? { json, title: parts.get("title")?.text } : [];
      });
      if (choices.length && choices.length === alternatives.filter((each) => !isNull(each)).length) return choices;
    }
    return this.all("const")
      .map((json) => ({ json }))
      .slice(0, 1);
  }

  /** Is empty unless a value shows which of the alternatives it is. */
  get kinds(): Kind[] {
    if (this.knownKinds) return this.knownKinds;
    const lists = this.sources.map(({ json, root }) =>
      alternativesOf(json).flatMap((json) => (isNull(json) ? [] : { json, root })),
    );
    const list = this.choices.length ? [] : (lists.find(({ length }) => length > 1 && length <= MAX_KINDS) ?? []);
    const kinds = list.map((source) => ({
      own: new Shape([source], this.matches),
      whole: new Shape([...this.sources, source], this.matches),
    }));
    const isDistinct = (kind: Kind) => kindOf(kinds, parseJson(valueOfKind(kind) ?? "")) === kind;
    // "At least one of these members" is no choice between them.
    const onlyRequires = ({ json }: Source) => json.parts.size === 1 && json.parts.has("required");
    this.knownKinds = !list.some(onlyRequires) && kinds.every(isDistinct) ? kinds : [];
    return this.knownKinds;
  }

  /** Fields with the same subschemas share one shape, so a thousand of them cost no more than one. */
  private step(choose: (keywords: Map<string, Json>) => Json[] | Json | undefined): Shape {
    const chosen = this.sources.map(({ json, root }) => [choose(json.parts) ?? []].flat().map((json) => ({ json, root })));
    const id = chosen.map((each) => each.map(({ json }) => json.from)).join(";");
    const shape = this.below.get(id) ?? new Shape(chosen.flat(), this.matches);
    this.below.set(id, shape);
    return shape;
  }

  member(name: string): Shape {
    return this.step((keywords) => {
      const patterned = [...(keywords.get("patternProperties")?.parts ?? [])];
      const results = patterned.map(([pattern]) => this.matches?.(pattern, name));
      const matching = patterned.flatMap(([, json], at) => (results[at] ? json : []));
      const found = [keywords.get("properties")?.parts.get(name) ?? [], matching].flat();
      return found.length || results.includes(undefined) ? found : keywords.get("additionalProperties");
    });
  }

  get patterns(): string[] {
    return this.all("patternProperties").flatMap(({ parts }) => [...parts.keys()]);
  }

  knows(name: string): boolean {
    return this.patterns.every((pattern) => this.matches?.(pattern, name) !== undefined);
  }

  /** The user chooses the names of the members, as with a rate for each country. */
  get isMap(): boolean {
    return [...this.all("patternProperties"), ...this.all("additionalProperties")].some(({ parts }) => parts.size);
  }

  get isReadOnly(): boolean {
    return this.all("readOnly").some(({ raw }) => raw === "true");
  }

  get default(): Json | undefined {
    return this.all("default")[0];
  }

  item(at: number): Shape {
    return this.step((keywords) => {
      const items = keywords.get("items");
      const [tuple, rest] =
        items?.type === "array" ? [items, keywords.get("additionalItems")] : [keywords.get("prefixItems"), items];
      return tuple?.parts.get(String(at)) ?? rest;
    });
  }

  text(keyword: "title" | "description"): string | undefined {
    return this.all(keyword).find(({ text }) => text.trim())?.text;
  }

  get types(): string[] {
    return this.all("type")
      .flatMap((type) => (type.type === "array" ? partsOf(type) : type))
      .map(({ text }) => text);
  }

  get isInteger(): boolean {
    return this.types.includes("integer");
  }

  get isForbidden(): boolean {
    return this.sources.some(({ json }) => json.raw === "false");
  }

  get isNullable(): boolean {
    return this.types.includes("null") || this.sources.some(({ json }) => alternativesOf(json).some(isNull));
  }

  /** Returns whether a lower bound rules out the negative numbers. */
  get isUnsigned(): boolean {
    const limits = [this.all("minimum")[0], this.all("exclusiveMinimum")[0]];
    return limits.some((limit) => limit?.type === "number" && !limit.raw.startsWith("-"));
  }

  /** Returns, for example, "a whole number, at least 1". */
  get bounds(): string {
    const limits = Object.entries(BOUNDS).flatMap(([keyword, words]) => {
      const [limit] = this.all(keyword);
      // In draft-04, a boolean makes the other keyword exclusive.
      const strict = keyword.replace(/^m/, "exclusiveM") as keyof typeof BOUNDS;
      if (limit?.type !== "number") return [];
      return `${this.all(strict)[0]?.raw === "true" ? BOUNDS[strict] : words} ${limit.raw}`;
    });
    return [...(this.isInteger ? ["a whole number"] : []), ...limits].join(", ");
  }

  /** Returns the JSON with which a new value begins, or undefined if its type is unknown. `like` is a neighbour. */
  blank(like?: Json, withRequired = true): string | undefined {
    const given = [...this.all("default"), ...this.choices.map(({ json }) => json)].find(({ type }) => type !== "null");
    if (given) return compact(given.raw);
    const kind = withRequired && (kindOf(this.kinds, like) ?? this.kinds[0]);
    if (kind) return valueOfKind(kind);
    const known = like && like.type !== "null" ? like.type : this.types.find((type) => type !== "null");
    const type = known ?? (this.names.length || this.isMap ? "object" : "");
    if (type === "number" || type === "integer")
      return this.all("minimum").find(({ raw }) => Number(raw) > 0)?.raw ?? "0";
    if (type !== "object") return BLANKS.get(type);
    // Only one level of required members is filled in, because a schema may be recursive.
    const names = new Set([...(like?.parts.keys() ?? []), ...(withRequired ? this.required : [])]);
    const member = (name: string) => this.member(name).blank(like?.parts.get(name), false) ?? "null";
    return `{${[...names].map((name) => `${JSON.stringify(name)}:${member(name)}`).join()}}`;
  }
}
