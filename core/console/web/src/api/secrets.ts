import { postJson } from "./http";

const MAX_FIELDS = 100;
const MAX_SENT_LENGTH = 4000;

/** Returns for each field whether it looks like a secret, which an overview must not show although it is not encrypted. */
export async function findLikelySecrets(all: [name: string, text: string][], signal: AbortSignal): Promise<boolean[]> {
  const found: boolean[] = [];
  for (let at = 0; at < all.length; at += MAX_FIELDS) {
    // The server refuses half of a surrogate pair.
    const fields = all
      .slice(at, at + MAX_FIELDS)
      .map((field) => field.map((text) => text.slice(0, MAX_SENT_LENGTH).replace(/\p{Cs}/gu, "")));
    found.push(...(await postJson<boolean[]>("/console/documents", { likely_secrets: { fields } }, { signal })));
  }
  return found;
}
