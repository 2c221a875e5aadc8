import { call } from "../../api";
import { type Bytes, toBytes } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { parseInteger } from "../../state/router";
import { mayRead } from "../../state/session";
import { Notice } from "../../ui";
import { releaseHref } from "../release/status";

/** A watch of all keys omits the reserved ones. */
const POLL_MS = 2000;

/** Returns the id of the release that has frozen a key. Who may read the key may read its candidate, which names it. */
export function useFrozenBy(key: Bytes): bigint | undefined {
  const candidate = `/_cfgstore/canary/${key}` as Bytes;
  async function readRevision(signal: AbortSignal) {
    if (!mayRead(candidate)) return undefined;
    return (await call("kv/range", { key: candidate, keys_only: true }, { signal })).kvs[0]?.mod_revision;
  }
  // A candidate can be large, so it is read only when it has changed.
  const revision = useLoad(readRevision, [key], { live: false, pollMs: POLL_MS }).data;
  async function readId(signal: AbortSignal) {
    if (!revision) return undefined;
    const [stored] = (await call("kv/range", { key: candidate }, { signal })).kvs;
    const id = parseInteger(stored?.value.split(" ", 1)[0]);
    // Without a running step, the key is one that a client wrote before the store had releases.
    const step = toBytes(`/_cfgstore/release/${String(id).padStart(19, "0")}`);
    return id && mayRead(step) && (await call("kv/range", { key: step }, { signal })).count ? id : undefined;
  }
  return useLoad(readId, [key, revision], { live: false }).data;
}

export function FrozenNotice({ id }: { id: bigint }) {
  return (
    <Notice tone="warn">
      This key is frozen by <a href={releaseHref(id)}>release {String(id)}</a>, a canary rollout of a new value.
      This page shows the stored value. Nobody can change it until the release is published or undone.
    </Notice>
  );
}
