import { useMemo, useState } from "preact/hooks";
import type { ChangeSet, ProtectionRule } from "../../api";
import { listSchemas } from "../../api/schemas";
import { type Bytes, parseKey, showKey, toText } from "../../lib/bytes";
import { count, formatNumber } from "../../lib/format";
import { rangesBelow } from "../../lib/ranges";
import { isSealed } from "../../lib/values";
import { useLoad, useSettled } from "../../state/load";
import { href, route, setQuery } from "../../state/router";
import { identity, mayRead } from "../../state/session";
import { Button, Card, Checkbox, Empty, ErrorNotice, Loaded, Notice, PageHeader, Tabs, TextField } from "../../ui";
import { folderOf } from "../flags/folder";
import { findDescribed } from "../keys/described";
import { loadProtection, RULES_POLL_MS } from "../keys/protection";
import { type Contents, MAX_KEYS, useContents, usePending } from "./contents";
import { applicationHref, lastName, parentOf, prefixOf, titleOf, variableKey } from "./environments";
import { NewKey } from "./new-key";
import { KINDS, type Kind, type Row, readRows, STATES, type State } from "./rows";
import { Matrix } from "./table";
import { type Opened, VariableDialog } from "./variable";
import "./applications.css";

const FIRST_COLUMNS = 5;
const NONE_PENDING = new Map<Bytes, ChangeSet[]>();
const POLLED = { live: false, pollMs: RULES_POLL_MS } as const;

const mayWriteBelow = (prefix: Bytes) => rangesBelow(prefix, identity.value.writable).length > 0;

export default function Application() {
  const prefix = parentOf(parseKey(folderOf(route.value.query.prefix ?? "")));
  const [contents, rules] = [useContents(prefix), useLoad(loadProtection, [], POLLED)];
  // A protected environment must never appear without its mark.
  return (
    <Loaded load={{ data: rules.data && contents.data, error: contents.error ?? rules.error }}>
      {(data) => <Page key={data.prefix} contents={data} rules={rules.data ?? []} />}
    </Loaded>
  );
}

function Page({ contents, rules }: { contents: Contents; rules: ProtectionRule[] }) {
  const { prefix, environments, applications, entries } = contents;
  const { query } = route.value;
  const { q = "", kind = "", show = "" } = query;
  const [opened, setOpened] = useState<Opened>();
  const [creating, setCreating] = useState<"flag" | "setting">();
  const pending = usePending(prefix);
  const schemas = useLoad(listSchemas, [], POLLED).data;
  const settled = useSettled(q.trim(), 200);
  const described = useLoad(
    async (signal) => (settled ? findDescribed(prefix, settled, false, signal) : undefined),
    [settled],
    { live: false },
  ).data;

  const all = environments.length ? environments : [prefix];
  const chosen = all.filter((each) => query.columns?.split("/").includes(lastName(each)));
  const columns = chosen.length ? chosen : all.slice(-FIRST_COLUMNS);
  const sets = pending.data ?? NONE_PENDING;
  const rows = useMemo(() => readRows(contents, columns, sets), [contents, query.columns, sets]);
  const declared = all.flatMap((each) => contents.declared.filter((it) => prefixOf(it) === each));
  const writable = declared.filter((each) => mayWriteBelow(variableKey(each, "")));

  const has = (text = "") => text.toLowerCase().includes(q.trim().toLowerCase());
  function matches(key: Bytes, { kind }: Row) {
    const value = entries.get(key)?.stored?.value;
    return described?.has(key) || (kind !== "flags" && value && !isSealed(value) && has(toText(value)));
  }
  const found = rows.filter((row) => has(row.name) || row.keys.some((key) => matches(key, row)));
  const ofKind = (kind: string) => found.filter((row) => !Object.hasOwn(KINDS, kind) || row.kind === (kind as Kind));
  const inState = (state: string) => ofKind(kind).filter((row) => !Object.hasOwn(STATES, state) || row[state as State]);
  const tabs = Object.entries({ "": "All", ...KINDS }).map(([each, label]) => ({
    label: `${label} (${formatNumber(ofKind(each).length)})`,
    href: href("application", { ...query, kind: each }),
    current: each === kind,
  }));
  function toggle(column: Bytes, isShown: boolean) {
    setQuery({
      columns: all
        .filter((each) => (each === column ? isShown : columns.includes(each)))
        .map(lastName)
        .join("/"),
    });
  }

  const actions = mayWriteBelow(prefix) && (
    <>
      <Button onClick={() => setCreating("flag")}>New flag</Button>
      <Button onClick={() => setCreating("setting")}>New setting</Button>
      {writable.slice(0, 1).map((environment) => (
        <Button key="" kind="primary" icon="plus" onClick={() => setOpened({ environment })}>
          New variable
        </Button>
      ))}
    </>
  );
  const back = (
    <div>
      <a href={href("overview")}>Applications</a>
    </div>
  );
  return (
    <div class="application stack">
      <PageHeader title={titleOf(prefix)} above={back} actions={actions}>
        <Links prefix={prefix} columns={columns} />
      </PageHeader>
      <ErrorNotice error={pending.error} />
      {!contents.isCompared && (
        <Notice>
          This application is too large to compare and search all its values here.
          {contents.listedUpTo && ` The table has its first ${count(MAX_KEYS, "key")}.`}
        </Notice>
      )}
      <div class="row application-views">
        <Tabs label="Kinds" tabs={tabs} />
        {all.length > 2 && (
          <fieldset class="row application-columns" aria-label="Environments to show">
            {all.map((each) => (
              <Checkbox
                key={each}
                label={lastName(each)}
                checked={columns.includes(each)}
                onChange={(on) => toggle(each, on)}
              />
            ))}
          </fieldset>
        )}
      </div>
      <div class="toolbar application-filters">
        <TextField
          type="search"
          label="Filter"
          placeholder="Filter by name or value"
          value={q}
          onChange={(q) => setQuery({ q })}
        />
        <div class="application-states">
          {Object.entries(STATES).map(
            ([state, label]) =>
              (state === show || inState(state).length > 0) && (
                <button
                  key={state}
                  type="button"
                  class="button"
                  aria-pressed={state === show}
                  onClick={() => setQuery({ show: state === show ? "" : state })}
                >
                  {label} <strong>{formatNumber(inState(state).length)}</strong>
                </button>
              ),
          )}
        </div>
      </div>
      {inState(show).length ? (
        <Matrix rows={inState(show)} view={{ contents, columns, rules, schemas, pending: sets, onOpen: setOpened }} />
      ) : (
        <Card>
          <Empty icon="search" title={rows.length ? "Nothing matches the filter" : "Nothing here yet"}>
            You see the flags, settings and variables that you may read.
          </Empty>
        </Card>
      )}
      <LinkList
        label="Import a .env file into"
        prefixes={writable.map(prefixOf).filter((each) => each !== prefix)}
        address={(each) => href("start", { application: titleOf(prefix), environment: lastName(each) })}
      />
      <LinkList
        label="Link a server to"
        prefixes={writable.map(prefixOf)}
        address={(each) => href("start", { link: titleOf(each) })}
      />
      <LinkList label="Applications inside this one:" prefixes={applications} address={applicationHref} />
      {creating && (
        <NewKey
          kind={creating}
          prefixes={all.filter(mayWriteBelow)}
          fallback={prefix}
          onClose={() => setCreating(undefined)}
        />
      )}
      {opened && (
        <VariableDialog
          {...opened}
          all={declared}
          writable={writable}
          entries={entries}
          pending={sets}
          onClose={() => setOpened(undefined)}
        />
      )}
    </div>
  );
}

function LinkList({ label, prefixes, address }: { label: string; prefixes: Bytes[]; address: (of: Bytes) => string }) {
  const link = (each: Bytes) => (
    <a href={address(each)} aria-label={`${label} ${lastName(each)}`}>
      {lastName(each)}
    </a>
  );
  return (
    prefixes.length > 0 && (
      <p class="row muted">
        {label} {prefixes.map(link)}
      </p>
    )
  );
}

function Links({ prefix, columns }: { prefix: Bytes; columns: Bytes[] }) {
  const [source, target] = columns.filter(mayRead).slice(-2).map(showKey);
  const application = titleOf(prefix);
  return (
    <div class="row application-links">
      {(target || identity.value.root) && <a href={href("compare", { source, target })}>Compare and promote</a>}
      <a href={href("activity", { prefix: showKey(prefix) })}>Recent changes</a>
      {identity.value.root && /^\/./.test(prefix) && (
        <>
          <a href={href("start", { application })}>Add an environment</a>
          <a href={href("access", { invite: application })}>Invite a colleague</a>
        </>
      )}
    </div>
  );
}
