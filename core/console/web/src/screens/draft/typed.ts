// A proposal, a promotion and the history have variables as the store holds them. The draft has them as people type them.
import { examineValues, readVariables, type TypedValue, type Variable } from "../../api/variables";
import { EMPTY, showKey } from "../../lib/bytes";
import { isManaged } from "../../lib/values";
import { addToDraft, type DraftEntry, draftByKey, draftReason, isReviewing } from "../../state/draft";
import { environmentOf, listDeclared, variableName } from "../applications/environments";

export function syntaxOf(variable?: Variable | null): TypedValue["syntax"] {
  if (!variable?.text?.includes("${")) return "unknown";
  return variable.uses.length ? "template" : "literal";
}

/** Leaves flags, settings and encrypted values as they are. `overSecret` applies to plain text that replaces a secret. */
export async function asTyped(entries: DraftEntry[], overSecret: TypedValue["secrecy"] = "SECRET"): Promise<DraftEntry[]> {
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
      const secrecy = isManaged(entry.base) ? overSecret : "AUTOMATIC";
      const isHidden = isManaged(entry.base) || !!examined.get(name)?.looksSecret;
      converted.set(entry, { ...entry, value: undefined, base: undefined, typed: { text, syntax, secrecy, isHidden } });
    }
  }
  return entries.map((entry) => converted.get(entry) ?? entry);
}

export async function draftAndReview(stored: DraftEntry[], reason: string): Promise<void> {
  const drafted = stored.find(({ key }) => draftByKey.peek().has(key));
  if (drafted) throw new Error(`Your draft has a change of ${showKey(drafted.key)}. Save it, or leave it out in the review, and try again.`);

  addToDraft(...(await asTyped(stored)));
  draftReason.value ||= reason;
  isReviewing.value = true;
}
