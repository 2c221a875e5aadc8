// Combines a drafted value with the change that somebody else has stored meanwhile.
import { askDocuments } from "../../api/documents";
import { openSealed } from "../../api/keyring";
import { type Bytes, showKey, toBytes, toText } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { info } from "../../state/session";
import { parseJson, replace, respell } from "../key/form/json";

interface Merged {
  /** Both changes, with the user's where they overlap. */
  value: Bytes;
  overlaps: boolean;
}

type Versions = [base: Bytes | undefined, mine: Bytes | undefined, stored: Bytes | undefined];

/** Returns undefined if the versions have no parts that may be combined. */
export async function merge(key: Bytes, values: Versions, signal: AbortSignal): Promise<Merged | undefined> {
  if (values.some((value) => !value || (isSealed(value) && !info.value?.keyring))) return;
  const open = async (value: Bytes) => toText(isSealed(value) ? await openSealed(key, value) : value) ?? "";
  const versions = await Promise.all((values as Bytes[]).map(open));
  const [, mine = "", theirs = ""] = versions;
  const [stays, own] = [parseJson(theirs), parseJson(mine)];
  if (stays?.type !== "object" || own?.type !== "object") return;
  const question = { merge: { key: showKey(key), versions } };
  const answer = await askDocuments<{ text: string; overlaps: boolean } | null>(question, signal);
  const merged = answer && parseJson(answer.text);
  if (merged)
    return { value: toBytes(replace(theirs, stays, respell(merged, [stays, own]))), overlaps: answer.overlaps };
}

/** Words the way out of a conflict. */
export function resolution(merged: Merged | undefined) {
  const isClean = merged?.overlaps === false;
  const outcome = isClean
    ? "You changed different fields, so both changes can be kept."
    : merged
      ? "Where you both changed a field, your version would replace the other. Their other changes are kept."
      : "Your version would replace that change.";
  return { outcome, label: isClean ? "Merge both changes" : "Keep my version" };
}
