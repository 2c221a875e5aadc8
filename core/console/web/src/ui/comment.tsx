import { toBytes } from "../lib/bytes";
import { TextField } from "./form";

const MAX_COMMENT_BYTES = 1024;

/** The store would silently drop a comment that is too long or has control characters. */
export function checkedComment(text: string): string {
  if (toBytes(text).length <= MAX_COMMENT_BYTES) return text.replace(/\p{Cc}/gu, " ").trim();
  throw new Error(`The reason is longer than ${MAX_COMMENT_BYTES} bytes. Shorten it.`);
}

interface CommentProps {
  /** A proposal needs a description, whereas the comment of a write is optional. */
  proposal: boolean;
  value: string;
  onChange: (value: string) => void;
}

export function CommentField({ proposal, ...field }: CommentProps) {
  const placeholder = proposal ? "Tell the reviewers why" : "Why? The history keeps this.";
  return (
    <TextField label="Reason" required={proposal} placeholder={placeholder} {...field} />
  );
}
