import { call } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { rangesBelow } from "../../lib/ranges";
import { useLoad } from "../../state/load";
import { identity } from "../../state/session";
import { covering, loadProtection, RULES_POLL_MS } from "../keys/protection";

const CANDIDATES = "/_cfgstore/canary/" as Bytes;
const PATIENCE_MS = 30_000;

/** A table has many switches, which all ask the same at the same time. */
function shared<T>(read: (signal: AbortSignal) => Promise<T>): () => Promise<T> {
  let running: Promise<T> | undefined;
  return () => {
    running ??= read(AbortSignal.timeout(PATIENCE_MS)).finally(() => {
      running = undefined;
    });
    return running;
  };
}

const readRules = shared(loadProtection);

const readCandidates = shared(async (signal) => {
  const ranges = rangesBelow(CANDIDATES, identity.value.readable);
  const reads = ranges.map((range) => call("kv/range", { ...range, keys_only: true }, { signal }));
  // A failure here must not take the kill switch from the flags that are on.
  const parts = await Promise.all(reads).catch(() => []);
  return new Set<string>(parts.flatMap(({ kvs }) => kvs.map(({ key }) => key)));
});

/** The server's answer for the longest prefix takes the shorter ones into account. */
export const mayKill = async (key: Bytes): Promise<boolean> =>
  !!covering(await readRules(), key).at(-1)?.may_kill_flags;

/** Returns nothing unless the user has a kill switch for the flag. */
export function useKillSwitch(key: Bytes): { isInRelease: boolean } | undefined {
  const read = async () =>
    (await mayKill(key)) ? { isInRelease: (await readCandidates()).has(CANDIDATES + key) } : null;
  return useLoad(read, [key], { live: false, pollMs: RULES_POLL_MS }).data ?? undefined;
}
