// The console's server reads, edits and evaluates definitions with the readers' own code. It keeps nothing, and with a
// keyring it is the process that has opened a sealed definition.
import { postJson } from "../../api/http";
import { toBytes } from "../../lib/bytes";

const MAX_REQUEST_BYTES = 1 << 20;

export type Condition = Record<"attribute" | "operator" | "value", string>;

export interface FlagForm {
  users: string[];
  conditions: Condition[];
  share: number | null;
}

interface Question {
  name: string;
  /** The default is a new flag. */
  definition?: string;
  enabled?: boolean;
  form?: FlagForm;
  /** The definition before the edit, for a warning about the audience. */
  before?: string;
  context?: string;
}

/** Without a definition, it has only the problem. With both, readers accept the flag, but it has a mistake. */
export interface Answer {
  definition?: string;
  problem?: string | null;
  enabled?: boolean;
  audience?: string;
  warnings?: string[];
  form?: FlagForm | null;
  trial?: { value: string | null; variant: string | null; reason: string; message: string | null; steps: string[] };
}

export async function askAll(questions: Question[], signal?: AbortSignal): Promise<Answer[]> {
  if (questions.length < 2 || toBytes(JSON.stringify(questions)).length <= MAX_REQUEST_BYTES) {
    return postJson("/console/flags", questions, { signal });
  }
  const halves = [questions.slice(0, questions.length >> 1), questions.slice(questions.length >> 1)];
  return (await Promise.all(halves.map((half) => askAll(half, signal)))).flat();
}

export const ask = async (question: Question, signal?: AbortSignal): Promise<Answer> =>
  (await askAll([question], signal))[0] ?? {};
