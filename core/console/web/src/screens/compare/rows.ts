// The rules for one key: where its two values differ, and what taking some of the differences gives.
// cfgctl has the same rules in commands/promote/rows.rs. tests/environments/cases.json tests both.
import { type Node, parseTree } from "jsonc-parser";
import { type Bytes, toBytes, toText } from "../../lib/bytes";
import { segmentsOf } from "../../lib/paths";
import { isJson } from "../../lib/values";

const MAX_DEPTH = 512;
const MAX_NAMES = 1000;
export const LIST_MEMBER = "not_promoted";

/** The names of the members that lead into a document. The whole key has none. */
export type Path = string[];

/** `before` is the target's value, and `after` the source's. */
export interface Row {
  path: Path;
  before?: Bytes;
  after?: Bytes;
  skipped?: "kept" | "leased" | "sealed" | "sealed_part" | "unnamed";
}

/** A value in a document. */
interface Part {
  node: Node;
  text: string;
  /** The text without what is only a matter of spelling: white space and escapes. */
  plain: string;
  children: Map<string, Part>;
}

function partOf(document: string, node: Node, depth: number): Part {
  const text = document.slice(node.offset, node.offset + node.length);
  const children = new Map<string, Part>();
  if (!node.children)
    return { node, text, children, plain: node.type === "string" ? JSON.stringify(node.value) : text };
  if (depth >= MAX_DEPTH) throw new RangeError("too deep");
  const items = node.children.map((child, at) => {
    const [name, value = child] = child.type === "property" ? (child.children ?? []) : [];
    const part = partOf(document, value, depth + 1);
    children.set(name?.value ?? String(at), part);
    return name ? `${JSON.stringify(name.value)}:${part.plain}` : part.plain;
  });
  if (children.size < items.length) throw new RangeError("a name occurs twice");
  return { node, text, children, plain: `${text[0]}${items.join()}${text.at(-1)}` };
}

/** Returns undefined for text, binary data, and JSON with a repeated name. */
export function documentOf(value?: Bytes): Part | undefined {
  const text = value && toText(value);
  try {
    const root = text && isJson(text) && parseTree(text);
    return root ? partOf(text, root, 0) : undefined;
  } catch {
    return undefined;
  }
}

export const find = (document: Part | undefined, path: Path): Part | undefined =>
  path.reduce((part, name) => part?.children.get(name), document);

/** Returns the names of a list, or undefined if it is damaged. An empty value is a folder of Consul's clients. */
export function namesOf(value: Bytes): string[] | undefined {
  if (!value) return [];
  const document = documentOf(value);
  const list = document?.children.size === 1 ? document.children.get(LIST_MEMBER) : undefined;
  if (list?.node.type !== "array" || list.children.size > MAX_NAMES) return undefined;
  const names = [...list.children.values()].map(({ node }) => node.value);
  return names.every((name) => typeof name === "string" && /^[^/]/.test(name)) ? names : undefined;
}

/** Returns what `name` selects in `key`. Both have their prefix. */
export function pathIn(name: Bytes, key: Bytes): Path | undefined {
  const start = name.replace(/\*$/, "");
  // Readers take the key `a.b` for a path in `a`, and a tree has `a/b` there too.
  for (let at = 0; at < Math.min(start.length, key.length); at++) {
    if (start[at] !== key[at] && !(start[at] === "." && key[at] === "/")) return undefined;
  }
  const isWhole = /[*/]$/.test(name) || /^($|[/.])/.test(key.slice(name.length));
  if (key.length >= start.length) return isWhole ? [] : undefined;
  const path = name[key.length] === "." ? segmentsOf(name.slice(key.length + 1) as Bytes) : undefined;
  return path?.at(-1) === "*" ? path.slice(0, -1) : path;
}

function row(path: Path, before: Bytes | undefined, after: Bytes | undefined, isKept: boolean): Row {
  if (isKept) return { path, before, after, skipped: "kept" };
  if ([before, after].some((value) => value?.includes('{"$sealed":"v'))) return { path, skipped: "sealed_part" };
  return { path, before, after, skipped: path.includes("") ? "unnamed" : undefined };
}

const startsWith = (path: Path, start: Path) => start.every((name, at) => name === path[at]);
const hasMembers = (part?: Part) =>
  !part || (part.node.type === "object" && !(part.children.size === 1 && part.children.has("$sealed")));

/** `kept` are the paths that belong to the target. */
export function rowsOf(before: Bytes | undefined, after: Bytes | undefined, kept: Path[]): Row[] {
  function walk(path: Path, old?: Part, fresh?: Part): Row[] {
    if (old?.plain === fresh?.plain) return [];
    const inside = kept.filter((it) => it.length > path.length && startsWith(it, path));
    const keepsPart = inside.some(
      (it) => find(old, it.slice(path.length))?.plain !== find(fresh, it.slice(path.length))?.plain,
    );
    if (!hasMembers(old) || !hasMembers(fresh) || !((old && fresh) || keepsPart)) {
      const isKept = keepsPart || kept.some((it) => startsWith(path, it));
      return [row(path, old && toBytes(old.plain), fresh && toBytes(fresh.plain), isKept)];
    }
    const names = new Set([...(old?.children.keys() ?? []), ...(fresh?.children.keys() ?? [])]);
    return [...names].flatMap((name) => walk([...path, name], old?.children.get(name), fresh?.children.get(name)));
  }
  if (before === after) return [];
  const [old, fresh] = [before, after].map(documentOf);
  const isOpaque = (before !== undefined && !old) || (after !== undefined && !fresh);
  return isOpaque ? [row([], before, after, kept.length > 0)] : walk([], old, fresh);
}

/** Returns the target's value with these paths of the source's. Every other byte stays. */
export function merge(before: Bytes | undefined, after: Bytes | undefined, paths: Path[]): Bytes | undefined {
  if (paths.some((path) => !path.length)) return after;
  const text = toText(before ?? toBytes("{}")) ?? "";
  const old = documentOf(before);
  const merged = mergePart(text, old, documentOf(after), paths) ?? "";
  return toBytes(old ? text.slice(0, old.node.offset) + merged + text.slice(endOf(old.node)) : merged);
}

const endOf = ({ offset, length }: Node) => offset + length;

function mergePart(
  document: string,
  old: Part | undefined,
  fresh: Part | undefined,
  paths: Path[],
): string | undefined {
  if (!paths.length) return old?.text;
  if (paths.some((path) => !path.length)) return fresh?.text;
  const below = new Map<string, Path[]>();
  for (const [name = "", ...rest] of paths) below.get(name)?.push(rest) ?? below.set(name, [rest]);
  const value = (name: string) =>
    mergePart(document, old?.children.get(name), fresh?.children.get(name), below.get(name) ?? []);
  const start = old ? (old.node.children?.[0]?.offset ?? old.node.offset + 1) : 0;
  const members: [gap: string, member: string][] = [];
  let [end, gap, colon] = [start, ",", ":"];
  for (const [name, { node }] of old?.children ?? []) {
    const [label = node] = node.parent?.children ?? [];
    const text = value(name);
    const own = document.slice(end, label.offset);
    if (text !== undefined) members.push([own, document.slice(label.offset, node.offset) + text]);
    // A new member gets the layout of the last one.
    const lead = own || document.slice((old?.node.offset ?? 0) + 1, start);
    gap = `,${lead.slice(lead.trimEnd().length)}`;
    [end, colon] = [endOf(node), document.slice(endOf(label), node.offset)];
  }
  for (const name of below.keys()) {
    if (!old?.children.has(name)) members.push([gap, JSON.stringify(name) + colon + value(name)]);
  }
  const inner = members.map(([gap, member], at) => (at ? gap : "") + member).join("");
  return old ? document.slice(old.node.offset, start) + inner + document.slice(end, endOf(old.node)) : `{${inner}}`;
}
