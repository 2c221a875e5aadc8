import type { KeyValue } from "../../api";
import { readChanges } from "../../api/history";
import { createQueue } from "../../lib/queue";
import { Time } from "../../ui";
import { Authors } from "../activity/authors";
import { useFirst } from "../activity/use-first";

/** A list has many of these. */
const inTurn = createQueue(2);

type LastChangeProps = { stored: Pick<KeyValue, "key" | "mod_revision">; lead?: string };

/** Says who wrote a value and when, if the history still knows. */
export function LastChange({ stored: { key, mod_revision }, lead }: LastChangeProps) {
  const request = { key, from_revision: mod_revision, to_revision: mod_revision, keys_only: true };
  const change = useFirst((signal) => inTurn(() => readChanges(request, signal)), [key, mod_revision]).data?.[0];
  return (
    <small class="last-change">
      {change && (
        <>
          {lead} <Authors change={change} /> · <Time unixMs={change.time_unix_ms} />
        </>
      )}
    </small>
  );
}
