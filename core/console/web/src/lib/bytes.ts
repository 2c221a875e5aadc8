/** A string with one character for each byte. It holds any key or value, and `===` and `<` compare as the store does. */
export type Bytes = string & { readonly bytes: unique symbol };

export const EMPTY = "" as Bytes;
const NUL = "\0" as Bytes;
const NOT_ASCII = /[\u0080-\uffff]/;
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Encodes text as UTF-8. */
export function toBytes(text: string): Bytes {
  if (!NOT_ASCII.test(text)) return text as Bytes;
  const array = new TextEncoder().encode(text);
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  return bytes as Bytes;
}

/** Returns undefined if the bytes are not UTF-8. */
export function toText(bytes: Bytes): string | undefined {
  if (!NOT_ASCII.test(bytes)) return bytes;
  try {
    return decoder.decode(new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at)));
  } catch {
    return undefined;
  }
}

export const hex = (byte: string): string => byte.charCodeAt(0).toString(16).padStart(2, "0");
const escaped = (bytes: string): string => bytes.replace(/./gs, (byte) => `\\x${hex(byte)}`);

/** Writes a key for people and URLs. Invalid and invisible bytes become `\xNN`, which `parseKey` reverses. */
export function showKey(key: Bytes): string {
  return key
    .replace(/\\(?=x[0-9a-f]{2})/g, escaped)
    .replace(/[\x80-\xff][\x80-\xbf]*/g, (sequence) => toText(sequence as Bytes) ?? escaped(sequence))
    .replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]| $/gu, (character) => escaped(toBytes(character)));
}

export function parseKey(text: string): Bytes {
  return toBytes(text).replace(/\\x([0-9a-f]{2})/g, (_, code) => String.fromCharCode(parseInt(code, 16))) as Bytes;
}

/** As in etcd: an empty end selects one key, and "\0" all keys from `key` on. */
export interface Range {
  key: Bytes;
  range_end: Bytes;
}

export function prefixRange(prefix: Bytes): Range {
  const stem = prefix.replace(/\xff+$/, "");
  const end = stem && stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
  return { key: prefix || NUL, range_end: (end || NUL) as Bytes };
}

/** Whether a prefix ends in a letter or digit. In a change or a grant, it then means that key and the folder below it. */
function isOpenEnded(prefix: Bytes): boolean {
  const text = new TextDecoder().decode(Uint8Array.from(prefix, (byte) => byte.charCodeAt(0)));
  return /[\p{Alphabetic}\p{N}]$/u.test(text);
}

/** The ranges that a prefix means in a change or a grant. */
export function selectedRanges(prefix: Bytes): Range[] {
  return isOpenEnded(prefix) ? [{ key: prefix, range_end: EMPTY }, prefixRange(`${prefix}/` as Bytes)] : [prefixRange(prefix)];
}

/** Whether a stored rule of protection or retention applies to a key. */
export function ruleCovers({ prefix, is_subtree }: { prefix: Bytes; is_subtree: boolean }, key: Bytes): boolean {
  return is_subtree ? key === prefix || key.startsWith(`${prefix}/`) : key.startsWith(prefix);
}

/** Like `ruleCovers`. Protection also covers the keys that would hide a field of the subtree's key. */
export function protects(rule: { prefix: Bytes; is_subtree: boolean }, key: Bytes): boolean {
  return ruleCovers(rule, key) || key.startsWith(`${rule.prefix}.`);
}

export function contains({ key: start, range_end: end }: Range, key: Bytes): boolean {
  return end ? key >= start && (end === NUL || key < end) : key === start;
}
