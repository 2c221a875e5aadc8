// What a variable, flag or setting means. The store keeps that beside the key, where no application sees it.
import { call, type Description } from "../../api";
import { listSchemas } from "../../api/schemas";
import { type Bytes, toText } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { parseJson } from "../key/form/json";
import { RULES_POLL_MS } from "../keys/protection";

/** By key, in rising rank. An empty text hides the description of a schema or a flag. */
export type Descriptions = Map<Bytes, string | undefined>;

const NONE: Descriptions = new Map();

export async function listDescriptions(prefix: Bytes, signal: AbortSignal): Promise<Description[]> {
  return (await call("keys/descriptions", { prefix }, { signal })).descriptions;
}

/** What a person wrote last outranks a variable's own schema, and that outranks an imported comment. */
async function readDescriptions(application: Bytes, signal: AbortSignal): Promise<Descriptions> {
  const [stored, schemas] = await Promise.all([listDescriptions(application, signal), listSchemas()]);
  const ofSchemas = schemas
    .filter(({ key, range_end }) => !range_end && key.includes("/env/"))
    .map(({ key, schema }) => ({ key, text: parseJson(toText(schema) ?? "")?.parts.get("description")?.text }))
    .filter(({ text }) => text);

  const descriptions: Descriptions = new Map();
  for (const { key, text } of [...stored.filter((each) => each.is_imported), ...ofSchemas, ...stored.filter((each) => !each.is_imported)]) {
    descriptions.delete(key);
    descriptions.set(key, text);
  }
  return descriptions;
}

export function useDescriptions(application: Bytes): Descriptions {
  return useLoad((signal) => readDescriptions(application, signal), [application], { live: false, pollMs: RULES_POLL_MS }).data ?? NONE;
}

/** The keys of a row disagree after an edit by somebody who may change only some of them. */
export function descriptionOfRow(descriptions: Descriptions, keys: Bytes[]): string | undefined {
  const texts = new Set(keys.flatMap((key) => descriptions.get(key) ?? []));
  return texts.size > 1 ? [...descriptions].findLast(([key]) => keys.includes(key))?.[1] : [...texts][0];
}

export async function describe(keys: Bytes[], text: string): Promise<void> {
  await call("keys/describe", { descriptions: keys.map((key) => ({ key, text })) });
}
