// An overview must not show what looks like a secret, even if it is not encrypted.
import { type Bytes, showKey } from "../lib/bytes";
import { postJson } from "./http";

/** With escapes and in UTF-8, these lengths stay within the server's limits. */
const MAX_SENT_LENGTH = 1 << 20;
const MAX_KEY_LENGTH = 300;

/** Returns each value as JSON with a mark in place of its likely secrets, or null if it cannot be checked. */
export async function hideSecrets(all: [key: Bytes, text: string][], signal?: AbortSignal): Promise<(string | null)[]> {
  if (all.flat().join("").length > MAX_SENT_LENGTH) {
    const half = all.length >> 1;
    if (!half) return [null];
    return [...(await hideSecrets(all.slice(0, half), signal)), ...(await hideSecrets(all.slice(half), signal))];
  }
  // The server refuses half of a surrogate pair.
  const hide_secrets = all.map(([key, text]) => [showKey(key).slice(-MAX_KEY_LENGTH).replace(/\p{Cs}/gu, ""), text]);
  return all.length ? postJson("/console/documents", { hide_secrets }, { signal }) : [];
}

/** Takes a result of `hideSecrets`, or a part of one. */
export const isHarmless = (json: string | null | undefined): boolean => !!json && !json.includes('"<hidden>"');
