import { useCallback, useRef, useState } from "preact/hooks";
import { call, type KeyEntry, type ProtectionRule } from "../../api";
import { type Bytes, showKey, toBytes } from "../../lib/bytes";
import { count, formatSize } from "../../lib/format";
import { isSealed, plainText, visible } from "../../lib/values";
import { useLoad, useSettled } from "../../state/load";
import { keyHref, prefixHref } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, Empty, Icon, Loaded } from "../../ui";
import { Total, usePages } from "./pages";
import { VirtualList } from "./virtual-list";

const ROOT = toBytes("/");
const MAX_PREVIEW_BYTES = 4096;
/** The default limit of a transaction. */
const MAX_PREVIEWS = 128;

/** Loads the small values among the rows. The list is complete without them, so an error is not shown. */
function usePreviews(rows: KeyEntry[]): Map<Bytes, string> {
  const latest = useRef(new Map<Bytes, string>());
  const { data } = useLoad(
    async (signal) => {
      const small = rows.filter((row) => !row.key_count && row.size_bytes <= MAX_PREVIEW_BYTES);
      const success = small.slice(0, MAX_PREVIEWS).map(({ name }) => ({ request_range: { key: name } }));
      const responses = success.length ? (await call("kv/txn", { success }, { signal })).responses : [];
      const found = responses.flatMap(({ response_range }) => response_range?.kvs ?? []);
      return new Map(found.map(({ key, value }) => [key, visible(preview(value))]));
    },
    [rows],
    { live: false },
  );
  latest.current = data ?? latest.current;
  return latest.current;
}

function preview(value: Bytes): string {
  return isSealed(value) ? "<sealed>" : (plainText(value)?.replace(/\s+/g, " ").slice(0, 120) ?? "<binary>");
}

export function Browse({ prefix, rules }: { prefix: Bytes; rules: ProtectionRule[] }) {
  const [load, loadMore] = usePages(prefix, async (position, signal) => {
    // Most stores have only the folder "/" at the top, which would be a click for nothing.
    const top = prefix ? [] : (await call("keys/list", { limit: 2 }, { signal })).entries;
    const onlyRoot = top.length === 1 && top[0]?.name === ROOT;
    const { entries, cursor } = await call("keys/list", { prefix: onlyRoot ? ROOT : prefix, ...position }, { signal });
    return { rows: entries, cursor };
  });
  const [rendered, setRendered] = useState<KeyEntry[]>([]);
  const previews = usePreviews(useSettled(rendered, 100));
  const onWindow = useCallback(
    (rows: KeyEntry[], first: number) => {
      setRendered(rows);
      loadMore(rows, first);
    },
    [loadMore],
  );
  const address = ({ name, key_count }: KeyEntry) => (key_count ? prefixHref(name) : keyHref(name));
  const row = ({ name, key_count, size_bytes }: KeyEntry) => (
    <>
      <Icon name={key_count ? "folder" : "key"} />
      <span class="entry">
        <span class="ellipsis">{showKey((name.slice(prefix.lastIndexOf("/") + 1) || name) as Bytes)}</span>
        <span class="ellipsis muted">{previews.get(name)}</span>
      </span>
      {rules.some((rule) => rule.prefix === name) && <Badge tone="warn">Protected</Badge>}
      <small>{key_count ? count(key_count, "key") : formatSize(size_bytes)}</small>
    </>
  );
  return (
    <Loaded load={load}>
      {(page) =>
        page.rows.length ? (
          <>
            <VirtualList label="Keys and folders" rows={page.rows} href={address} onWindow={onWindow}>
              {row}
            </VirtualList>
            <Total page={page} one="entry" many="entries" />
          </>
        ) : (
          <Empty icon="folder" title="No keys here">
            {identity.value.root
              ? "Create the first one with “New key”, or load a folder of files with cfgctl apply."
              : "You see only the keys that your roles may read."}
          </Empty>
        )
      }
    </Loaded>
  );
}
