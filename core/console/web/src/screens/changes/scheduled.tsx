// Warns whoever is about to get in the way of a scheduled change.
import { type ChangeSet, call } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { inOwnWords } from "../../lib/words";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Insist, Notice } from "../../ui";
import { labelOf } from "./key-title";
import { titleOf } from "./summary";
import { Timelines } from "./timelines";

/** The server takes a time in the past for now, by its own clock. */
const NOW = 1;

export function Warnings({ warnings = [] }: { warnings?: string[] }) {
  return warnings.length ? <Notice tone="warn">{warnings.map(inOwnWords).join("\n")}</Notice> : null;
}

/** Returns the server's warnings about a previewed publication, if a scheduled start will fail after it. */
export function harmOf(preview?: ChangeSet): string[] {
  const makesStepFail = preview?.timelines.some(({ steps }) => steps.some(({ outcome }) => outcome === "CONFLICT"));
  return preview && makesStepFail ? preview.warnings : [];
}

interface CollisionsProps {
  id: bigint;
  unixMs?: number;
  merges?: boolean;
  /** Further reasons for a confirmation. */
  harm?: string[];
  /** An emergency needs no confirmation. */
  isUrgent?: boolean;
}

/** Shows the server's warnings about publishing a change set now, or at a time. */
export function Collisions({ id, unixMs = NOW, merges = false, harm = [], isUrgent }: CollisionsProps) {
  const read = (signal: AbortSignal) => call("changesets/get", { id, at_unix_ms: BigInt(unixMs), merges }, { signal });
  const set = useLoad(read, [id, unixMs, merges], { live: false }).data?.change_set;
  return (
    <>
      <Warnings warnings={set?.warnings} />
      {/* The values of a new period are known only once it is stored. */}
      {!merges && <Timelines timelines={set?.timelines} />}
      {!isUrgent && <Insist reasons={[...harmOf(set), ...harm]} />}
    </>
  );
}

interface TemporaryProps {
  keys: { key: Bytes; range_end?: Bytes };
  revision: bigint;
  text?: string;
}

const COPIED = "Some of these values are only temporary, and a copy of them has no end.";

/** Returns the temporary change sets that had set one of the keys at a revision. */
export async function temporarySets(keys: TemporaryProps["keys"], revision: bigint, signal?: AbortSignal) {
  // With `scheduled`, the server merges no values for the answer.
  const request = { ...keys, running_at_revision: revision, scheduled: true };
  return (await call("changesets/list", request, { signal })).change_sets;
}

/** Names the temporary changes whose values a copy of these keys, as they were at a revision, would make permanent. */
export function TemporaryValues({ keys, revision, text = COPIED }: TemporaryProps) {
  const { data: sets, error } = useLoad((signal) => temporarySets(keys, revision, signal), [keys.key, revision], { live: false });
  return (
    <>
      {!!error && <Notice tone="warn">The check for temporary values in {labelOf(keys.key)} has failed.</Notice>}
      {sets?.map((set) => (
        <Notice key={String(set.id)} tone="warn">
          {text} See{" "}
          <a href={href("changes", { id: set.id })}>
            proposal {String(set.id)} ({titleOf(set)})
          </a>
          .
        </Notice>
      ))}
    </>
  );
}

/** For an undo, which brings back the value that a key had at a revision. */
export function RestoredTemporary({ name, revision }: { name: Bytes; revision: bigint }) {
  const text = "This had temporary values at that time. If one returns after its end, it stays for good.";
  return <TemporaryValues keys={{ key: name }} revision={revision} text={text} />;
}
