// Paths in documents, in the syntax of core/paths: dots separate the segments, and a backslash escapes a dot or itself.
import { type Bytes, toBytes, toText } from "./bytes";

const MAX_DOCUMENTS = 16;
const SEGMENT = /(?:\\[.\\]|[^.])*/y;

export const escapeSegment = (name: string): string => name.replace(/[.\\]/g, "\\$&");

/** Returns the segments with their escapes. */
function split(path: string): string[] {
  const segments: string[] = [];
  for (SEGMENT.lastIndex = 0; SEGMENT.lastIndex <= path.length; SEGMENT.lastIndex++) {
    segments.push(SEGMENT.exec(path)?.[0] ?? "");
  }
  return segments;
}

/** Returns the segments without their escapes. */
const segmentsOf = (path: Bytes): string[] =>
  split(toText(path) ?? path).map((segment) => segment.replace(/\\([.\\])/g, "$1"));

/** Returns the keys in which a name may be a path, the longest first. */
export function documentsOf(name: Bytes): Bytes[] {
  const segments = split(name);
  const length = Math.min(segments.length - 1, MAX_DOCUMENTS);
  return Array.from({ length }, (_, at) => segments.slice(0, -1 - at).join(".") as Bytes).filter(Boolean);
}

/** `document` is the result of `JSON.parse`. */
export function hasPath(document: unknown, path: Bytes): boolean {
  let value = document;
  for (const name of segmentsOf(path)) {
    if (typeof value !== "object" || !value || !Object.prototype.propertyIsEnumerable.call(value, name)) return false;
    value = (value as Record<string, unknown>)[name];
  }
  return true;
}

/** A schema's pattern is a key, or a prefix followed by `*`. */
export function matchesPattern(pattern: string, key: Bytes): boolean {
  return pattern.endsWith("*") ? key.startsWith(toBytes(pattern.slice(0, -1))) : key === toBytes(pattern);
}
