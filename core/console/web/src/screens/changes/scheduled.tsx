// Warns whoever is about to get in the way of a scheduled change.
import { call } from "../../api";
import { useLoad } from "../../state/load";
import { Notice } from "../../ui";

/** The server takes a time in the past for now, by its own clock. */
const NOW = 1;

export function Warnings({ warnings = [] }: { warnings?: string[] }) {
  return warnings.length ? <Notice tone="warn">{warnings.join("\n")}</Notice> : null;
}

/** Shows the server's warnings about publishing a change set now, or at a time. */
export function Collisions({ id, unixMs = NOW, merges = false }: { id: bigint; unixMs?: number; merges?: boolean }) {
  const read = (signal: AbortSignal) => call("changesets/get", { id, at_unix_ms: BigInt(unixMs), merges }, { signal });
  return <Warnings warnings={useLoad(read, [id, unixMs, merges], { live: false }).data?.change_set?.warnings} />;
}
