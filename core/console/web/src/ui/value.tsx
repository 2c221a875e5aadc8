import { useMemo, useState } from "preact/hooks";
import { type Bytes, showKey } from "../lib/bytes";
import { formatSize } from "../lib/format";
import { readable, visible } from "../lib/values";
import { keyHref } from "../state/router";
import { Button } from "./form";

const PREVIEW_LENGTH = 2000;

export function KeyLink({ name }: { name: Bytes }) {
  return (
    <a class="mono" href={keyHref(name)}>
      {showKey(name)}
    </a>
  );
}

/** Shows a stored value. Undefined means that the key does not exist. */
export function Value({ value }: { value: Bytes | undefined }) {
  const [whole, setWhole] = useState(false);
  const text = useMemo(() => (value ? visible(readable(value)) : ""), [value]);
  if (!value) return <div class="value muted">{value === undefined ? "Does not exist" : "Empty value"}</div>;
  const cut = !whole && text.length > PREVIEW_LENGTH;
  return (
    <div class="value">
      <pre>{cut ? `${text.slice(0, PREVIEW_LENGTH)}…` : text}</pre>
      {cut && (
        <Button small onClick={() => setWhole(true)}>
          Show all {formatSize(value.length)}
        </Button>
      )}
    </div>
  );
}
