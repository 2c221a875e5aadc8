import { useRef } from "preact/hooks";
import { areRelated, checkWrites, type Warning } from "../../api/check";
import { toStored } from "../../api/keyring";
import { EMPTY } from "../../lib/bytes";
import { type Edit, keepOnlyInMemory } from "../../state/edits";
import { useLoad } from "../../state/load";
import { RULES_POLL_MS } from "../keys/protection";
import type { Subject } from "./subject";
import { bytesOf } from "./text";

/** Checks an edit whenever the typing pauses. Without an edit, it gives the warnings that any write would get. */
export function useWarnings({ key, stored, rules, secret }: Subject, edit: Edit | undefined, isSettled: boolean) {
  async function read() {
    const plain = edit && bytesOf(edit);
    const value = plain === undefined ? stored?.value : await toStored(key, plain, secret || !!edit?.secret);
    const all = await checkWrites([{ key, value: value ?? EMPTY, expires: !rules.length }]);
    if (edit && all.some(({ kind }) => kind === "plaintext_secret")) keepOnlyInMemory(key);
    return all.filter(({ kind }) => edit || !["plaintext_secret", "values_over_time"].includes(kind));
  }
  const load = useLoad(async () => (isSettled ? read() : undefined), [key, edit, isSettled, stored?.mod_revision], {
    live: (changed) => areRelated(changed, key),
    pollMs: RULES_POLL_MS,
  });
  // The last warnings stay until the next check ends, so that the form does not jump at each key.
  const shown = useRef<Warning[]>([]);
  const data = load.data ?? shown.current;
  shown.current = data;
  const isOutdated = !load.data && !load.error;

  /** Stops somebody who saves before a warning could appear. */
  async function requireSeen() {
    if (!isOutdated) return;
    shown.current = await read().catch(() => data);
    if (shown.current.every(({ kind }) => data.some((seen) => seen.kind === kind))) return;
    throw new Error("Nothing is saved yet. Read the warning, and save again if you mean it.");
  }
  return { data, error: edit && load.error, isOutdated, requireSeen };
}
