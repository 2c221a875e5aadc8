// Values stay text. `JSON.parse` only tests them, because it changes numbers and the order of properties.
import { type Bytes, hex, toText } from "./bytes";

/** Without a limit, the indentation of a deeply nested document would grow with the square of its size. */
const MAX_INDENT = 24;
const LAYOUT = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g;
const STRING_OR_SPACE = /("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g;

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Only the exact envelope counts. Otherwise a property "$sealed" would hide the rest of a document from a reviewer. */
export const isSealed = (value: Bytes | undefined): boolean =>
  /^\s*\{\s*"\$sealed"\s*:\s*"v\d+(\.[\w-]+){3}"\s*\}\s*$/.test(value ?? "") || isManaged(value);

/** The secret of an environment, which no keyring opens. It lists the variables that it refers to. */
export const isManaged = (value: Bytes | undefined): boolean =>
  /^\{"\$sealed":"v1\._env_\w{16}(\.[\w-]+){2}"(,"\$uses":\[[\w.",]+\])?\}$/.test(value ?? "");

/** Removes the white space between the tokens of JSON. Other text is returned as it is. */
export function compact(text: string): string {
  return isJson(text) ? text.replace(STRING_OR_SPACE, "$1") : text;
}

/** Indents JSON without changing a token. Other text is returned as it is. */
export function pretty(text: string): string {
  if (!isJson(text)) return text;
  let depth = 0;
  const line = (level: number) => `\n${"  ".repeat(Math.min(level, MAX_INDENT))}`;
  return text.replace(LAYOUT, (token) => {
    if (token === "{" || token === "[") return token + line(++depth);
    if (token === "}" || token === "]") return line(--depth) + token;
    if (token === ",") return token + line(depth);
    return token === ":" ? ": " : token.trim();
  });
}

/** Returns undefined for a binary value: one that is not UTF-8, or has control characters that no text has. */
export function plainText(value: Bytes): string | undefined {
  return /[^\t\n\r -\xff]/.test(value) ? undefined : toText(value);
}

export function hexLines(value: Bytes): string {
  return value.replace(/./gs, (byte, at) => hex(byte) + (at % 16 === 15 ? "\n" : " ")).trimEnd();
}

/** Returns any value in the form in which people read and compare it. */
export function readable(value: Bytes): string {
  if (isSealed(value)) return "<sealed>";
  const text = plainText(value);
  return text === undefined ? hexLines(value) : pretty(text);
}

/** Names the characters that are invisible or reorder text, because they could hide a change from its reviewer. */
export function visible(text: string): string {
  return text.replace(/(?![\t\n])[\p{Cc}\p{Cf}]/gu, (each) => `⟨U+${each.codePointAt(0)?.toString(16)}⟩`);
}
