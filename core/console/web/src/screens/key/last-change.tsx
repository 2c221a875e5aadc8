import { useRef } from "preact/hooks";
import type { Change, KeyValue } from "../../api";
import { readChanges } from "../../api/history";
import { authorName } from "../../lib/format";
import { useLoad } from "../../state/load";
import { Time } from "../../ui";

/** A list has many of these. Their reads take turns, so that a write finds one of the browser's six connections free. */
const turns: Promise<unknown>[] = [Promise.resolve(), Promise.resolve()];

function inTurn<T>(read: () => Promise<T>): Promise<T> {
  const result = Promise.resolve(turns.shift()).then(read);
  turns.push(result.catch(() => {}));
  return result;
}

type LastChangeProps = { stored: Pick<KeyValue, "key" | "mod_revision">; lead?: string };

/** Says who wrote a value and when, if the history still knows. */
export function LastChange({ stored: { key, mod_revision }, lead }: LastChangeProps) {
  const known = useRef<Change | undefined>(undefined);
  async function read(signal: AbortSignal) {
    const request = { key, from_revision: mod_revision, to_revision: mod_revision, keys_only: true };
    if (known.current?.revision !== mod_revision) [known.current] = await inTurn(() => readChanges(request, signal));
    return known.current;
  }
  const change = useLoad(read, [key, mod_revision], { live: false }).data;
  return (
    <small class="last-change">
      {change && (
        <>
          {lead} {authorName(change.author)} · <Time unixMs={change.time_unix_ms} />
        </>
      )}
    </small>
  );
}
