// A proposal, a promotion and the history have variables as the store holds them. The draft has them as people type them.
import { examineValues, readVariables, type TypedValue, type Variable } from "../../api/variables";
import { EMPTY } from "../../lib/bytes";
import { isManaged } from "../../lib/values";
import type { DraftEntry } from "../../state/draft";
import { environmentOf, listDeclared, variableName } from "../applications/environments";

export function syntaxOf(variable?: Variable | null): TypedValue["syntax"] {
  if (!variable?.text?.includes("${")) return "unknown";
  return variable.uses.length ? "template" : "literal";
}

/** Leaves flags, settings and encrypted values as they are. */
export async function asTyped(entries: DraftEntry[]): Promise<DraftEntry[]> {
  const declared = await listDeclared();
  const converted = new Map<DraftEntry, DraftEntry>();
  for (const environment of declared) {
    const own = entries.filter(({ key, value }) => value !== undefined && environmentOf(key, declared) === environment);
    if (!own.length) continue;

    const variables = await readVariables(own.map(({ value = EMPTY }) => value));
    const readable = own.flatMap((entry, at) => {
      const text = variables[at]?.text;
      return text === undefined ? [] : { entry, name: variableName(entry.key), text, syntax: syntaxOf(variables[at]) };
    });
    const examined = await examineValues(environment.name, readable);
    for (const { entry, name, text, syntax } of readable) {
      // Otherwise a variable that has been a secret would stay one.
      const secrecy = isManaged(entry.base) ? "PLAIN" : "AUTOMATIC";
      const isHidden = isManaged(entry.base) || !!examined.get(name)?.looksSecret;
      converted.set(entry, { ...entry, value: undefined, base: undefined, typed: { text, syntax, secrecy, isHidden } });
    }
  }
  return entries.map((entry) => converted.get(entry) ?? entry);
}
