// The console's server reads, edits and evaluates definitions with the readers' own code. It keeps nothing, and with a
// keyring it is the process that has opened a sealed definition.
import type { Versions } from "./history";
import { postJson } from "./http";
import { type Bytes, showKey, toBytes, toText } from "../lib/bytes";
import { isSealed } from "../lib/values";

const MAX_REQUEST_BYTES = 1 << 20;
const MAX_QUESTIONS = 100;
/** A value that is cut here is still too long for a flag, and fits into a request. */
export const MAX_SENT_LENGTH = 100_000;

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
  context?: string;
  attributes?: string[][];
  versions?: (string | null)[];
}

/** See core/flags/src/change.rs. */
export interface FlagChange {
  before: string | null;
  after: string | null;
  details: string[];
  complete: boolean;
}

/** Without a definition, it has only the problem. With both, readers accept the flag, but it has a mistake. */
export interface Answer {
  definition?: string;
  /** The folder and the name in a key, if it can be that of a flag. */
  place?: { prefix: string; name: string };
  /** Whether the value is meant as a flag, even if it is invalid. */
  is_flag?: boolean;
  problem?: string | null;
  enabled?: boolean;
  /** Whether the flag is off in such a way that each caller gets its own default, and not false. */
  gives_default?: boolean;
  is_boolean?: boolean;
  audience?: string;
  warnings?: string[];
  form?: FlagForm | null;
  change?: FlagChange | null;
  trial?: { value: string | null; variant: string | null; reason: string; message: string | null; steps: string[] };
}

export async function askAll(questions: Question[], signal?: AbortSignal): Promise<Answer[]> {
  const fits = questions.length <= MAX_QUESTIONS && toBytes(JSON.stringify(questions)).length <= MAX_REQUEST_BYTES;
  if (questions.length < 2 || fits) {
    return postJson("/console/flags", questions, { signal });
  }
  const half = questions.length >> 1;
  return [...(await askAll(questions.slice(0, half), signal)), ...(await askAll(questions.slice(half), signal))];
}

export const ask = async (question: Question, signal?: AbortSignal): Promise<Answer> =>
  (await askAll([question], signal))[0] ?? {};

export const sentText = (value: Bytes): string => toText(value.slice(0, MAX_SENT_LENGTH) as Bytes) ?? "\ufffd";

/** Saves the request for most keys. The plain text opposite a seal needs the warning of an ordinary difference. */
export const mayBeFlag = (key: Bytes, versions: Versions): boolean =>
  key.includes("flags/") && !versions.some(isSealed);

/** The server says "off (when on, for everybody)". The audience of a flag that is off matters only if it changes. */
function reworded(state: string | null, other: string | null): string | null {
  const audience = /^off \(when on, (.*)\)$/s.exec(state ?? "")?.[1];
  if (!audience) return state;
  return other === `on ${audience}` ? "off" : `off (when on: ${audience})`;
}

/** Returns null if neither version is a flag. */
export async function describeChange(name: Bytes, values: Versions, signal: AbortSignal): Promise<FlagChange | null> {
  const versions = values.map((value) => (value === undefined ? null : sentText(value)));
  const { change } = await ask({ name, versions }, signal);
  return change ? { ...change, before: reworded(change.before, change.after), after: reworded(change.after, change.before) } : null;
}

/** Returns the folder and the name of a flag, or null if no version is one. */
export async function locateFlag(key: Bytes, versions: Versions, signal: AbortSignal): Promise<Answer["place"] | null> {
  const questions = versions.flatMap((value) => (value ? { name: showKey(key), definition: sentText(value) } : []));
  const answers = mayBeFlag(key, versions) ? await askAll(questions, signal) : [];
  return answers.find(({ is_flag }) => is_flag)?.place ?? null;
}
