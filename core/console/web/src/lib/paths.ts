// Paths in documents, in the syntax of core/paths: dots separate the segments, and a backslash escapes a dot or itself.
import { type Bytes, toBytes } from "./bytes";

export const escapeSegment = (name: string): string => name.replace(/[.\\]/g, "\\$&");

/** A schema's pattern is a key, or a prefix followed by `*`. */
export function matchesPattern(pattern: string, key: Bytes): boolean {
  return pattern.endsWith("*") ? key.startsWith(toBytes(pattern.slice(0, -1))) : key === toBytes(pattern);
}
