// Turns the change of a key into a few short rows, so that a list keeps no large value.
import { describeChange, mayBeFlag } from "../../api/flags";
import type { Versions } from "../../api/history";
import { hasMasked, isMasked } from "../../api/secrets";
import { readVariables } from "../../api/variables";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { count, formatSize } from "../../lib/format";
import { isSealed, plainText, visible } from "../../lib/values";
import { environmentOf } from "../applications/environments";
import type { Naming } from "../changes/key-title";
import { capitalised, changesOf, describeField, type Field, readFields, trailOf } from "../key/form/fields";
import { Shape } from "../key/form/shape";

const MAX_ROWS = 5;
const MAX_LENGTH = 120;
/** How much of their common beginning two long values show. */
const CONTEXT_LENGTH = 20;

export interface Row {
  /** Without both, the row is about the whole key. */
  label?: string;
  path?: string[];
  texts: (string | undefined)[];
  isSecret?: boolean;
  note?: string;
}

export interface Rows {
  rows: Row[];
  /** The number of changed fields that have no row. */
  more: number;
}

const UNCHANGED: Row = { texts: [], note: "Saved again with the same value" };

function excerpt(text: string, from = 0): string {
  return `${from ? "…" : ""}${text.slice(from, from + MAX_LENGTH).replaceAll("\n", "↵")}${text.length > from + MAX_LENGTH ? "…" : ""}`;
}

/** Cuts long texts near their first difference. */
function excerpts(texts: Row["texts"]): Row["texts"] {
  const [a = "", b = ""] = texts;
  let common = 0;
  while (common < a.length && a[common] === b[common]) common++;
  return texts.map((text) => text && excerpt(text, common > MAX_LENGTH - CONTEXT_LENGTH ? common - CONTEXT_LENGTH : 0));
}

async function describe(key: Bytes, versions: Versions, { declared, schemas }: Naming, signal: AbortSignal): Promise<Rows> {
  const one = (row: Row) => ({ rows: [row], more: 0 });
  const each = (word: (value: Bytes) => string) => versions.map((value) => (value === undefined ? value : word(value)));
  if (key.endsWith("/env/")) return one({ texts: [], note: !versions[1] ? "Deleted" : versions[0] ? "Changed" : "Created" });
  if (versions[0] === versions[1] && versions[0] !== undefined) return one(UNCHANGED);
  if (versions.some((value) => isSealed(value) || isMasked(value))) return one({ texts: each(() => "secret"), isSecret: true });
  if (environmentOf(key, declared)) {
    const variables = await readVariables(versions.map((value) => value ?? EMPTY));
    return one({ texts: versions.map((value, at) => value && (visible(variables[at]?.text ?? value) || "Empty")) });
  }
  const isEdit = !versions.includes(undefined);
  const flag = mayBeFlag(key, versions) && (await describeChange(key, versions, signal));
  if (flag) {
    const sentence = (text: string | null) => (text ? capitalised(visible(text)) : undefined);
    const details = [...(flag.complete ? [] : ["this summary is incomplete"]), ...flag.details];
    return one({ texts: [flag.before, flag.after].map(sentence), note: isEdit ? sentence(details.join("; ")) : undefined });
  }
  const shape = Shape.ofKey(schemas, key);
  const roots = versions.map((value) => (value ? readFields(key, plainText(value) ?? "", shape) : undefined));
  const fits = roots.every((root, at) => versions[at] === undefined || root?.json);
  const changes = fits ? changesOf(roots[0], roots[1]) : undefined;
  if (changes?.length === 0) return one(versions[1] === undefined ? { texts: versions } : UNCHANGED);
  if (!changes) {
    // Any line of a file could hold a password.
    const texts = each((value) => {
      const text = plainText(value);
      if (text === undefined) return `${formatSize(value.length)} of binary data`;
      return /[\n{]/.test(text) ? `Text of ${count(text.length, "character")}` : visible(text) || "Empty";
    });
    return one({ texts });
  }
  // Undo takes such a document as a whole.
  if (!isEdit && changes.length > 1) return one({ texts: each(() => count(changes.length, "value")) });
  const pairs = changes.slice(0, MAX_ROWS).map(({ before, after }) => [before, after]);
  const rows = pairs.map((pair) => {
    const trail = trailOf((pair[1] ?? pair[0]) as Field);
    const texts = pair.map((field) => field && describeField(field));
    const isSecret = pair.some((field) => hasMasked(field?.json?.raw));
    return { label: excerpt(trail.map(({ label }) => label).join(" › ")), path: trail.map(({ name }) => name), texts, isSecret };
  });
  return { rows, more: changes.length - rows.length };
}

export async function rowsOf(key: Bytes, versions: Versions, naming: Naming, signal: AbortSignal): Promise<Rows> {
  const { rows, more } = await describe(key, versions, naming, signal);
  return { rows: rows.map((row) => ({ ...row, texts: excerpts(row.texts), note: row.note && excerpt(row.note) })), more };
}
