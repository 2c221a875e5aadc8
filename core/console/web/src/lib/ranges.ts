import { type Bytes, contains, prefixRange, type Range, toBytes } from "./bytes";

const NUL = toBytes("\0");
const RESERVED = prefixRange(toBytes("/_cfgstore/"));
const UNRESERVED: Range[] = [
  { key: NUL, range_end: RESERVED.key },
  { key: RESERVED.range_end, range_end: NUL },
];

function intersection(a: Range, b: Range): Range[] {
  const { key } = a.key > b.key ? a : b;
  if (!contains(a, key) || !contains(b, key)) return [];
  // The empty end of a single key sorts first, as it should.
  const [range_end = NUL] = [a.range_end, b.range_end].filter((end) => end !== NUL).sort();
  return [{ key, range_end }];
}

/** Returns the parts of `ranges` below a prefix. They hold cfgstore's own keys only if the prefix asks for them. */
export function rangesBelow(prefix: Bytes, ranges: Range[]): Range[] {
  const parts = ranges.flatMap((range) => intersection(range, prefixRange(prefix)));
  if (contains(RESERVED, prefix)) return parts;
  return parts.flatMap((part) => UNRESERVED.flatMap((range) => intersection(part, range)));
}
