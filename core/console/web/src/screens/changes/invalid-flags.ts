import type { Difference } from "../../api";
import { type Bytes, toText } from "../../lib/bytes";
import { isJson, isSealed } from "../../lib/values";
import { askAll } from "../flags/ask";
import { MAX_SENT_LENGTH } from "../flags/list";

const MAX_QUESTIONS = 100;

/** An application may keep ordinary values in a folder named flags. */
const isDefinition = (value = "") => isJson(value) && JSON.parse(value)?.variants !== undefined;

/** Returns the flags whose proposed definitions are invalid. */
export async function invalidFlags(differences: Difference[], signal: AbortSignal) {
  const flags = differences.flatMap(({ key, base, proposed }) =>
    /(^|\/)flags\//.test(key) && proposed !== undefined && !isSealed(proposed) && [base, proposed].some(isDefinition)
      ? [{ name: key, definition: toText(proposed.slice(0, MAX_SENT_LENGTH) as Bytes) ?? "" }]
      : [],
  );
  const invalid: { key: Bytes; problem: string }[] = [];
  while (flags.length) {
    const questions = flags.splice(0, MAX_QUESTIONS);
    const answers = await askAll(questions, signal);
    for (const [at, { name }] of questions.entries()) {
      const problem = answers[at]?.problem;
      if (problem) invalid.push({ key: name, problem });
    }
  }
  return invalid;
}
