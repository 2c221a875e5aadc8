// A note is the description in the schema of exactly one key. It checks nothing, and no application sees it.
import { call } from "../../api";
import { type BoundSchema, listSchemas } from "../../api/schemas";
import { type Bytes, toBytes, toText } from "../../lib/bytes";
import { parseJson } from "../key/form/json";

const ownSchema = (schemas: BoundSchema[], key: Bytes) => schemas.find((each) => each.key === key && !each.range_end);
const keywordsOf = ({ schema }: BoundSchema) => parseJson(toText(schema) ?? "")?.parts;

export function notesByKey(schemas: BoundSchema[] = []): Map<Bytes, string | undefined> {
  const ofVariables = schemas.filter(({ key, range_end }) => !range_end && key.includes("/env/"));
  return new Map(ofVariables.map((each) => [each.key, keywordsOf(each)?.get("description")?.text]));
}

/** An empty text removes the note. A schema that also checks the value is never replaced. */
export async function writeNote(keys: Bytes[], description: string): Promise<void> {
  const schemas = await listSchemas();
  const checking = keys.flatMap((key) => ownSchema(schemas, key) ?? []).find((each) => [...(keywordsOf(each)?.keys() ?? [])].join() !== "description");
  if (checking) throw new Error(`${checking.pattern} has a schema. Put the note into its "description", under Advanced, Rules.`);
  for (const pattern of keys) {
    if (description) await call("schemas/bind", { schema: { pattern, schema: toBytes(JSON.stringify({ description })) } });
    else if (ownSchema(schemas, pattern)) await call("schemas/unbind", { pattern });
  }
}
