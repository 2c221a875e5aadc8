import { toBytes } from "./bytes";

const MAX_COMMENT_BYTES = 1024;

/** The store would silently drop a comment that is too long or has control characters. */
export function checkedComment(text: string): string {
  if (toBytes(text).length <= MAX_COMMENT_BYTES) return text.replace(/\p{Cc}/gu, " ").trim();
  throw new Error(`The reason is longer than ${MAX_COMMENT_BYTES} bytes. Shorten it.`);
}
