// Finds keys by their descriptions, and by the titles and descriptions in their schemas, as `cfgctl search --schemas` does.
import { call } from "../../api";
import { askDocuments } from "../../api/documents";
import { listSchemas } from "../../api/schemas";
import { type Bytes, contains, toText } from "../../lib/bytes";
import { listDescriptions } from "../applications/descriptions";

const MAX_SCHEMAS = 100;
const MAX_KEYS_PER_SCHEMA = 1000;
/** With its escapes, this still fits into a request. */
const MAX_SENT_LENGTH = 2 << 20;
const ALL_LEVELS = 2 ** 32 - 1;

export interface Label {
  path: string;
  text: string;
}

export async function findDescribed(prefix: Bytes, text: string, case_sensitive: boolean, signal: AbortSignal) {
  async function labelsOf(schemas: string[]): Promise<(Label | null)[]> {
    if (schemas.length > 1 && schemas.join("").length > MAX_SENT_LENGTH) {
      const half = schemas.length >> 1;
      return [...(await labelsOf(schemas.slice(0, half))), ...(await labelsOf(schemas.slice(half)))];
    }
    return schemas.length
      ? askDocuments({ search: { schemas, text, case_sensitive } }, signal)
      : [];
  }
  const [schemas, descriptions] = await Promise.all([listSchemas(), listDescriptions(prefix, signal)]);
  const candidates = schemas
    .filter((each) => each.key.startsWith(prefix) || contains(each, prefix))
    .filter(({ schema }) => /"(title|description)"/.test(schema));
  const labels = await labelsOf(candidates.map(({ schema }) => toText(schema) ?? ""));
  const hits = candidates.flatMap((each, at) => (labels[at] ? { ...each, label: labels[at] } : []));
  // The listing has only the keys that the user may read.
  const lists = hits.slice(0, MAX_SCHEMAS).map(async ({ key, range_end, label }) => {
    const limit = range_end ? MAX_KEYS_PER_SCHEMA : 1;
    const { entries } = await call(
      "keys/list",
      { prefix: key > prefix ? key : prefix, depth: ALL_LEVELS, limit },
      { signal },
    );
    return entries.filter(({ name }) => contains({ key, range_end }, name)).map(({ name }) => [name, label] as const);
  });
  const fold = (words: string): string => (case_sensitive ? words : words.toLowerCase());
  const own = descriptions.filter((each) => each.key_exists && fold(each.text).includes(fold(text)));
  return new Map<Bytes, Label>([...(await Promise.all(lists)).flat(), ...own.map((each) => [each.key, { path: "", text: each.text }] as const)]);
}
