// The console's server compares values by the rules of cfgctl.
import type { Bytes } from "../lib/bytes";
import { postJson } from "./http";

/** With its escapes, this still fits into a request. */
const MAX_SENT_LENGTH = 1 << 20;
/** The start of a value tells whether it is sealed. */
const START_LENGTH = 1000;

export const askDocuments = <T>(question: object, signal?: AbortSignal): Promise<T> =>
  postJson("/console/documents", question, { signal });

async function askInParts<T>(question: string, groups: string[][], signal?: AbortSignal): Promise<T[]> {
  const half = groups.length >> 1;
  if (half && groups.flat().join("").length > MAX_SENT_LENGTH) {
    const first = await askInParts<T>(question, groups.slice(0, half), signal);
    return [...first, ...(await askInParts<T>(question, groups.slice(half), signal))];
  }
  return groups.length ? askDocuments({ [question]: groups }, signal) : [];
}

/** Whether any of the values has an unencrypted secret. */
export const exposeSecrets = async (all: [key: Bytes, value: Bytes][], signal: AbortSignal): Promise<boolean> =>
  (await askInParts<boolean>("exposes", all, signal)).includes(true);

/** Returns the changes in which plain text replaces a sealed value. */
export async function unsealing<T extends { before?: Bytes; after?: Bytes }>(changes: T[], signal: AbortSignal): Promise<T[]> {
  const edits = changes.filter(({ before, after }) => before !== undefined && after !== undefined);
  const starts = edits.map(({ before, after }) => [before, after].map((value) => value?.slice(0, START_LENGTH) ?? ""));
  const answers = await askInParts<boolean>("unseals", starts, signal);
  return edits.filter((_, at) => answers[at]);
}
