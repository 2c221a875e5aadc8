// The console's server converts between the stored form of a variable and what people read and type.
import { call, type VariableWriteSecrecy } from ".";
import { type Bytes, prefixRange, toBytes } from "../lib/bytes";
import { mayRead } from "../state/session";
import { checkWrites, type Warning } from "./check";
import { Code, hasCode, postJson } from "./http";
import { hideSecrets, isHarmless } from "./secrets";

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
  /** It is not encrypted, but looks like a secret. Only `inspectVariables` tells. */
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
    return [...(await readVariables(stored.slice(0, half))), ...(await readVariables(stored.slice(half)))];
  }
  return stored.length ? describe({ read: stored.map((value) => btoa(value)) }) : [];
}

export async function inspectVariables(all: [key: Bytes, stored: Bytes][]): Promise<(Variable | null)[]> {
  const variables = await readVariables(all.map(([, stored]) => stored));
  // A reference to a secret gives nothing away.
  const ownText = ({ text = "", uses }: Variable) => uses.reduce((rest, name) => rest.replaceAll(`\${${name}}`, ""), text);
  const texts = variables.map((each) => (each ? ownText(each) : ""));
  const hidden = await hideSecrets(all.map(([key], at) => [key, JSON.stringify(texts[at])]));
  return variables.map((each, at) => each && { ...each, isExposed: !!texts[at] && !isHarmless(hidden[at]) });
}

/** The store audits each call. */
export async function revealVariable(environment: string, name: string, stored: Bytes): Promise<Variable> {
  const [variable] = await describe(await call("environments/reveal", { environment, variables: [{ name, stored }] }));
  if (!variable) throw new Error(`${name} cannot be read.`);
  return variable;
}

interface Choices {
  secrecy: VariableWriteSecrecy;
  /** The text has no references. */
  literal: boolean;
  /** The text is an edited template, in which a broken reference is a mistake and not a part of a password. */
  isTemplate: boolean;
  proposes: boolean;
}

/** Returns the write for a typed value, with its warnings. It fails if the store would refuse that. */
export async function prepareVariable(environment: string, name: string, text: string, choices: Choices) {
  const { secrecy, literal, isTemplate, proposes } = choices;
  const folder = toBytes(`/${environment}/env/`);
  const key = toBytes(folder + name);
  const range = mayRead(folder) ? call("kv/range", prefixRange(folder)) : undefined;
  const others = await range?.catch((error) =>
    hasCode(error, Code.PermissionDenied) ? undefined : Promise.reject(error),
  );
  const stored = Object.fromEntries(others?.kvs.map((it) => [it.key.slice(folder.length), btoa(it.value)]) ?? []);
  const typed = await postJson<{ template: string; warnings: string[]; likely_secret: boolean }>(PATH, {
    typed: { name, text, literal, stored },
  });
  const write = { name, secrecy, template: isTemplate ? text : typed.template };
  const [result] = (await call("environments/write", { environment, variables: [write], dry_run: true })).results;
  // The store takes an unencrypted old value for a decision.
  if (typed.likely_secret && secrecy === "AUTOMATIC" && result?.stored && !result.secret)
    typed.warnings.push(`${name} looks like a secret, but stays unencrypted unless you choose “Encrypted secret”`);
  const warnings = typed.warnings.map((cause): Warning => ({ kind: cause, key, cause, hint: null }));
  if (result?.stored) warnings.push(...(await checkWrites([{ key, value: result.stored }], proposes)));
  return { write, warnings };
}
