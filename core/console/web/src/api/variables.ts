// The console's server converts between the stored form of a variable and what people read and type.
import { call, type Init, type VariableWrite, type VariableWriteSecrecy } from ".";
import { type Bytes, prefixRange, toBytes } from "../lib/bytes";
import { mayRead } from "../state/session";
import { Code, hasCode, postJson } from "./http";
import { isMasked } from "./secrets";

const PATH = "/console/variables";
const MAX_VARIABLES = 1000;
const MAX_SENT_BYTES = 1 << 20;

/** A secret has no text or template until it is revealed. */
export interface Variable {
  secret: boolean;
  empty: boolean;
  uses: string[];
  /** What people read and edit. */
  text?: string;
  /** What a write takes. */
  template?: string;
  /** It is not encrypted, but the server has hidden it as a likely secret. */
  isExposed?: boolean;
}

type Answer = Pick<Variable, "secret" | "empty" | "uses"> & Record<"template" | "literal", string | null>;

async function describe(question: object): Promise<(Variable | null)[]> {
  const answers = await postJson<(Answer | null)[]>(PATH, question);
  return answers.map(
    (it) => it && { ...it, text: it.literal ?? it.template ?? undefined, template: it.template ?? undefined },
  );
}

/** A value that is no variable gives null. */
export async function readVariables(stored: Bytes[]): Promise<(Variable | null)[]> {
  const half = stored.length >> 1;
  if (stored.length > MAX_VARIABLES || (half && stored.join("").length > MAX_SENT_BYTES)) {
    return (await Promise.all([stored.slice(0, half), stored.slice(half)].map(readVariables))).flat();
  }
  return stored.length ? describe({ read: stored.map((value) => btoa(value)) }) : [];
}

/** Takes the values of a masked read. */
export async function inspectVariables(stored: Bytes[]): Promise<(Variable | null)[]> {
  const exposed = { secret: false, empty: false, uses: [], isExposed: true };
  return (await readVariables(stored)).map((each, at) => (isMasked(stored[at]) ? exposed : each));
}

/** The store audits each call. */
export async function revealVariable(environment: string, name: string, stored: Bytes): Promise<Variable> {
  const [variable] = await describe(await call("environments/reveal", { environment, variables: [{ name, stored }] }));
  if (!variable) throw new Error(`${name} cannot be read.`);
  return variable;
}

/** The new value of a variable, before the server has encrypted it. */
export interface TypedValue {
  text: string;
  /** In a template, a broken reference is a mistake. Otherwise it may be a part of a password. */
  syntax: "literal" | "template" | "unknown";
  secrecy: VariableWriteSecrecy;
  /** The table masks it. */
  isHidden: boolean;
}

export type NamedValue = TypedValue & { name: string };

/** Reads `NAME=value` lines as a .env file has them. */
export async function readLines(lines: string): Promise<NamedValue[]> {
  type Line = { name: string; template: string; literal: string | null; looks_secret: boolean };
  return (await postJson<Line[]>(PATH, { lines })).map(({ name, template, literal, looks_secret }) => ({
    name,
    text: literal ?? template,
    syntax: literal === null ? "template" : "literal",
    secrecy: "AUTOMATIC",
    isHidden: looks_secret,
  }));
}

export interface Examined {
  template: string;
  warnings: string[];
  /** Those warnings that need a confirmation. */
  refusals: string[];
  looksSecret: boolean;
}

/** Returns by name what a write takes for typed values, and their mistakes. It fails for an invalid name. */
export async function examineValues(environment: string, values: Pick<NamedValue, "name" | "text" | "syntax">[]): Promise<Map<string, Examined>> {
  const folder = toBytes(`/${environment}/env/`);
  const range = mayRead(folder) ? call("kv/range", prefixRange(folder), { masked: true }) : undefined;
  const others = await range?.catch((error) =>
    hasCode(error, Code.PermissionDenied) ? undefined : Promise.reject(error),
  );
  const stored = Object.fromEntries(others?.kvs.map((it) => [it.key.slice(folder.length), btoa(it.value)]) ?? []);
  const edits = values.map(({ name, text, syntax }) => ({ name, text, literal: syntax === "literal" }));
  type Verdict = { escape: [string, string] | null; warnings: string[]; refusals?: string[]; looks_secret: boolean };
  const verdicts = await postJson<Verdict[]>(PATH, { edits: { edits, stored } });
  const examined = new Map<string, Examined>();
  for (const [at, { name, text, syntax }] of values.entries()) {
    const { escape: replacement, warnings, refusals = [], looks_secret } = verdicts[at] as Verdict;
    const template = syntax === "template" || !replacement ? text : text.split(replacement[0]).join(replacement[1]);
    examined.set(name, { template, warnings, refusals, looksSecret: looks_secret });
  }
  return examined;
}

/** Returns by name the warnings about new variables that an import has left out. Only a dry run of another import tells. */
export async function examineAdded(environment: string, added: Init<VariableWrite>[], signal?: AbortSignal): Promise<Map<string, string>> {
  if (!added.length) return new Map();
  // An import refuses a reference to a variable that it leaves out.
  const variables = added.map(({ name, secrecy, template = "" }) => ({ name, secrecy, template: template.includes("${") ? "" : template }));
  // An import needs the environment's key. An edit of a plain variable does not, and must remain possible without it.
  const answer = await call("environments/write", { environment, variables, import: true, dry_run: true }, { signal, masked: true }).catch(() => {});
  const names = answer?.results.filter(({ kind }) => kind === "KEPT_OUT").map(({ name }) => name) ?? [];
  return new Map(names.map((name) => [name, `an import has left out ${name}, so the application may get its value from elsewhere`]));
}
