import { useMemo, useState } from "preact/hooks";
import { readVariables } from "../api/variables";
import { type Bytes, showKey } from "../lib/bytes";
import { formatSize } from "../lib/format";
import { readable, visible } from "../lib/values";
import { useLoad } from "../state/load";
import { keyHref } from "../state/router";
import { Button } from "./form";

const PREVIEW_LENGTH = 2000;

export function KeyLink({ name, text }: { name: Bytes; text?: string }) {
  return (
    <a class="mono" href={keyHref(name)} aria-label={text && showKey(name)}>
      {text || showKey(name)}
    </a>
  );
}

/** Returns the plain text of an unencrypted variable, and undefined for any other key. */
export function useVariableText(key: Bytes | undefined, value: Bytes | undefined): string | undefined {
  const stored = value && /\/env\/[^/]+$/.test(key ?? "") ? [value] : [];
  return useLoad(() => readVariables(stored), [key, value], { live: false }).data?.[0]?.text;
}

/** Shows a stored value. Undefined means that the key does not exist. */
export function Value({ name, value }: { name?: Bytes; value: Bytes | undefined }) {
  const [whole, setWhole] = useState(false);
  const variable = useVariableText(name, value);
  const text = useMemo(() => (value ? visible(variable ?? readable(value)) : ""), [value, variable]);
  if (!value || !text) return <div class="value muted">{value === undefined ? "Does not exist" : "Empty value"}</div>;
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
