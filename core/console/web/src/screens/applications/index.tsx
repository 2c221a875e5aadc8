import { useComputed } from "@preact/signals";
import { useLayoutEffect, useMemo } from "preact/hooks";
import type { ChangeSet, ProtectionRule } from "../../api";
import { listSchemas } from "../../api/schemas";
import { type Bytes, parseKey, showKey, toText } from "../../lib/bytes";
import { count, formatNumber } from "../../lib/format";
import { isSealed } from "../../lib/values";
import { draft } from "../../state/draft";
import { useLoad, useSettled } from "../../state/load";
import { href, route, setQuery } from "../../state/router";
import { Card, Checkbox, Empty, Form, LoadError, Loaded, Notice, PageHeader, Tabs, TextField } from "../../ui";
import { folderOf } from "../../lib/flag-folder";
import { findDescribed } from "../keys/described";
import { loadProtection, RULES_POLL_MS } from "../keys/protection";
import { Settings, SettingsActions } from "../settings";
import { Actions } from "./actions";
import { type Contents, MAX_KEYS, useContents, usePending } from "./contents";
import { useDescriptions } from "./descriptions";
import { applicationHref, lastName, parentOf, prefixOf, titleOf } from "./environments";
import { focusCell, shownApplication } from "./focus";
import { JobDialog } from "./row-jobs";
import { KINDS, type Kind, type Row, readRows, STATES, type State } from "./rows";
import { Matrix } from "./table";
import "./applications.css";

const FIRST_COLUMNS = 5;
const NONE_PENDING = new Map<Bytes, ChangeSet[]>();
const POLLED = { live: false, pollMs: RULES_POLL_MS } as const;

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
  const showsSettings = query.tab === "settings";
  useLayoutEffect(() => {
    shownApplication.value = showsSettings ? undefined : prefix;
    return () => (shownApplication.value = undefined);
  }, [showsSettings]);
  // As text, the list stays the same while somebody types a value.
  const drafted = useComputed(() => JSON.stringify(draft.value.map(({ key }) => key).filter((key) => key.startsWith(prefix)))).value;
  const pending = usePending(prefix);
  const schemas = useLoad(listSchemas, [], POLLED).data;
  const descriptions = useDescriptions(prefix);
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
  const rows = useMemo(() => readRows(contents, columns, sets, JSON.parse(drafted)), [contents, query.columns, sets, drafted]);
  const declared = all.flatMap((each) => contents.declared.filter((it) => prefixOf(it) === each));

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
    href: href("application", { ...query, kind: each, tab: "" }),
    current: each === kind && !showsSettings,
  }));
  // Roles and rules need the name of an application, which the top level lacks.
  if (/^\/./.test(prefix)) {
    tabs.push({ label: "Manage", href: href("application", { ...query, tab: "settings" }), current: showsSettings });
  }
  function toggle(column: Bytes, isShown: boolean) {
    setQuery({
      columns: all
        .filter((each) => (each === column ? isShown : columns.includes(each)))
        .map(lastName)
        .join("/"),
    });
  }

  const actions = showsSettings ? <SettingsActions prefix={prefix} /> : <Actions contents={contents} declared={declared} />;
  const back = (
    <div class="application-back">
      <a href={href("overview")}>Applications</a>
    </div>
  );
  const head = (
    <>
      <PageHeader title={titleOf(prefix)} above={back} actions={actions}>
        <a href={href("activity", { prefix: showKey(prefix) })}>Recent changes</a>
      </PageHeader>
      <Tabs label="Views of the application" tabs={tabs} />
    </>
  );
  if (showsSettings) {
    return (
      <div class="application stack">
        {head}
        <Settings contents={contents} prefixes={all} rules={rules} />
      </div>
    );
  }
  return (
    <div class="application stack">
      {head}
      <LoadError error={pending.error} />
      {!contents.isCompared && (
        <Notice>
          This application is too large to compare and search all its values here.
          {contents.listedUpTo && ` The table has its first ${count(MAX_KEYS, "key")}.`}
        </Notice>
      )}
      <Form class="toolbar application-filters" onSubmit={() => focusCell(document.querySelector(".matrix td"))}>
        <TextField
          type="search"
          label="Filter"
          placeholder="Filter by name or value (press /)"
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
        {all.length > 2 && (
          <fieldset class="choices application-columns" aria-label="Environments to show">
            {all.map((each) => (
              <Checkbox key={each} label={lastName(each)} checked={columns.includes(each)} onChange={(on) => toggle(each, on)} />
            ))}
          </fieldset>
        )}
      </Form>
      <JobDialog contents={contents} />
      {inState(show).length ? (
        <Matrix rows={inState(show)} view={{ contents, columns, declared, rules, schemas, descriptions, pending: sets }} />
      ) : (
        <Card>
          <Empty icon="search" title={rows.length ? "Nothing matches the filter" : "Nothing here yet"}>
            You see the flags, settings and variables that you may read.
          </Empty>
        </Card>
      )}
      {applications.length > 0 && (
        <p class="row muted">
          Applications inside this one:
          {applications.map((each) => (
            <a key={each} href={applicationHref(each)}>
              {lastName(each)}
            </a>
          ))}
        </p>
      )}
    </div>
  );
}
