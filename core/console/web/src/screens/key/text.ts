// Converts between a value and the text in its editor. An unchanged text gives the same bytes again.
import { type Bytes, toBytes } from "../../lib/bytes";
import { usualEnd } from "../../lib/line-ends";
import { compact, hexLines, isJson, plainText, pretty } from "../../lib/values";
import type { Edit, Format } from "../../state/draft";

type Text = Pick<Edit, "text" | "format">;

export const isJsonFormat = (format: Format): boolean => format === "compact" || format === "json";

export function textOf(value: Bytes | undefined): Text {
  if (value === undefined) return { text: "", format: "compact" };
  const text = plainText(value);
  if (text === undefined) return { text: hexLines(value), format: "hex" };
  if (!isJson(text)) return { text, format: "text" };
  return text === compact(text) ? { text: pretty(text), format: "compact" } : { text, format: "json" };
}

/** Returns undefined if the text does not have its format. */
export function bytesOf({ text, format }: Text): Bytes | undefined {
  if (format === "hex") {
    const digits = text.replace(/\s+/g, "");
    if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) return undefined;
    return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16))) as Bytes;
  }
  if (isJsonFormat(format) && !isJson(text)) return undefined;
  return toBytes(format === "compact" ? compact(text) : text);
}

/** Indents JSON, and keeps its kind of line end and what follows its last token. */
export function indented(text: string): string {
  return isJson(text) ? pretty(text).replaceAll("\n", usualEnd(text)) + text.slice(text.trimEnd().length) : text;
}

export function formatAdvice(format: Format): string {
  if (format === "hex") return "Each byte of a binary value needs two hexadecimal digits.";
  return "The value is not JSON. Correct it, or choose “Plain text”. A JSON string needs double quotes.";
}
