// The server's sentences have the words of cfgctl, which scripts rely on. The console says "proposal" and "undo".
import { capitalised } from "./format";

const WORDS: Record<string, string> = {
  "change set": "proposal",
  "change sets": "proposals",
  revert: "undo",
  reverting: "undoing",
  "reverted it": "undid it",
  "rolled back": "undone",
  withdraw: "undo",
  withdrawn: "undone",
};
/** Commands, quoted values and parts of keys stay as they are. */
const TERM = new RegExp(`\`.*?\`|".*?"|(?<=^|[\\s(])(${Object.keys(WORDS).flatMap((word) => [word, capitalised(word)]).join("|")})(?=[.,;:]?(\\s|$))`, "g");

/** Takes a sentence of the server, and none that a person has written. */
export function inOwnWords(sentence: string): string {
  return sentence.replace(TERM, (found) => {
    const word = WORDS[found.toLowerCase()] ?? found;
    return /^[A-Z]/.test(found) ? capitalised(word) : word;
  });
}

/** In a comment or a description, the server puts references such as "Revert change set 7: " before a person's text. */
export const showComment = (comment: string): string => comment.replace(/^((Revert |Amend |Values of |[Ee]nd of )?[Cc]hange set \d+[:,]? ?)+/gm, inOwnWords);
