// Names the place of each line in its value, because similar parts of a document look the same in an excerpt.
import { escapeSegment } from "./paths";

/** Returns the path of each line of JSON that `pretty` has indented. */
export function pathsOfJson(lines: string[]): string[] {
  const open: { path: string; items: number }[] = [];
  return lines.map((line) => {
    const parent = open.at(-1);
    if (/^ *[}\]]/.test(line)) return open.pop()?.path ?? "";
    const name = /^ *("[^"\\]*(?:\\.[^"\\]*)*"):/.exec(line)?.[1];
    const segment = name ? escapeSegment(JSON.parse(name)) : parent ? String(parent.items++) : "";
    const path = open.length > 1 ? `${parent?.path}.${segment}` : segment;
    if (/[{[]$/.test(line)) open.push({ path, items: 0 });
    return path;
  });
}

/** Returns for each line of other text its `[section]`, and the less indented lines that it follows. */
export function headingsOfText(lines: string[]): string[] {
  const open: { place: string; indent: number }[] = [];
  return lines.map((line) => {
    const text = line.trim();
    if (!text || /^([#;]|\/\/)/.test(text)) return open.at(-2)?.place ?? "";
    const indent = /^\[.*\]/.test(line) ? -1 : line.search(/\S/);
    while ((open.at(-1)?.indent ?? -Infinity) >= indent) open.pop();
    const place = open.at(-1)?.place ?? "";
    open.push({ place: place ? `${place} › ${text}` : text, indent });
    return place;
  });
}
