import { useMemo } from "preact/hooks";
import { call, type KeyMatch } from "../../api";
import { type Bytes, showKey } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { href, keyHref, route, setQuery } from "../../state/router";
import { Checkbox, Empty, Form, Icon, Loaded, Select, TextField } from "../../ui";
import { findDescribed, type Label } from "./described";
import { Total, usePages } from "./pages";
import { VirtualList } from "./virtual-list";

const SCOPES: [string, string][] = [
  ["", "Everything"],
  ["names", "Names"],
  ["values", "Values"],
];

const focus = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();

export function SearchBar() {
  const { query } = route.value;
  return (
    <Form class="toolbar key-search" onSubmit={() => focus('.virtual-list [tabindex="0"]')}>
      <TextField
        type="search"
        label="Search"
        placeholder="Name, value or description (press /)"
        value={query.q ?? ""}
        onChange={(q) => setQuery({ q })}
      />
      <Select label="Look in" value={query.in ?? ""} options={SCOPES} onChange={(scope) => setQuery({ in: scope })} />
      <Checkbox label="Match case" checked={!!query.case} onChange={(on) => setQuery({ case: on ? "1" : "" })} />
    </Form>
  );
}

type Match = Pick<KeyMatch, "key" | "in_value"> & { label?: Label };

export function Matches({ prefix, text }: { prefix: Bytes; text: string }) {
  const { query } = route.value;
  const [found, onWindow] = usePages<Match>(prefix, async (position, signal) => {
    const scope = query.in === "names" ? "NAMES" : query.in === "values" ? "VALUES" : "NAMES_AND_VALUES";
    const request = { prefix, text, scope, case_sensitive: !!query.case, ...position } as const;
    const { matches, cursor } = await call("keys/search", request, { signal });
    return { rows: matches, cursor };
  });
  const described = useLoad(
    async (signal) => (query.in ? new Map<Bytes, Label>() : findDescribed(prefix, text, !!query.case, signal)),
    [],
    { live: false },
  );
  const data = useMemo(() => {
    const [page, labels] = [found.data, described.data];
    // "Nothing" must wait for both searches.
    if (!page || !labels) return page?.rows.length || described.error ? page : undefined;
    const first: Match[] = [...labels].map(([key, label]) => ({ key, label }));
    return { ...page, rows: first.concat(page.rows.filter(({ key }) => !labels.has(key))) };
  }, [found.data, described.data, described.error]);
  const pattern = new RegExp(`(${text.replace(/[$(-+.?[-^{-}]/g, "\\$&")})`, query.case ? "" : "i");
  const marked = (line: string) => line.split(pattern).map((part, at) => (at % 2 ? <mark>{part}</mark> : part));
  const row = ({ key, in_value, label }: Match) => (
    <>
      <Icon name="key" />
      <span class="entry">
        <span class="ellipsis">{marked(showKey(key))}</span>
        <span class="ellipsis muted">
          {marked((label?.text ?? in_value?.excerpt ?? "").replace(/[\s\p{Cc}]+/gu, " "))}
        </span>
      </span>
      <small class="ellipsis match-path">{(label ?? in_value)?.path}</small>
    </>
  );
  const everywhere = prefix && <a href={href("keys", { ...query, prefix: "" })}>Look in all keys</a>;
  return (
    <Loaded load={{ data, error: found.error ?? described.error }}>
      {(page) =>
        page.rows.length ? (
          <>
            <VirtualList label="Matches" rows={page.rows} href={({ key }) => keyHref(key)} onWindow={onWindow}>
              {row}
            </VirtualList>
            <Total page={page} one="match" many="matches" />
          </>
        ) : (
          <Empty icon="search" title={`Nothing contains “${text}”`} actions={everywhere}>
            The search covers the keys that you may read, but not the content of encrypted values.
          </Empty>
        )
      }
    </Loaded>
  );
}
