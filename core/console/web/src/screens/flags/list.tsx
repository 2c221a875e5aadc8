import { useMemo, useState } from "preact/hooks";
import { call } from "../../api";
import { ask, askAll, sentText } from "../../api/flags";
import { type Bytes, parseKey, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { editOf, keepEdit } from "../../state/edits";
import { useLoad, useSettled } from "../../state/load";
import { href, navigate, route, setQuery } from "../../state/router";
import { identity, mayRead, mayWrite } from "../../state/session";
import { Badge, Button, Card, type Column, Dialog, Empty, Loaded, PageHeader, Table, TextField } from "../../ui";
import { Pager, pageOf } from "../cluster/parts";
import { textOf } from "../key/text";
import { collect } from "../keys/pages";
import { FlagSwitch, type StoredFlag } from "./switch";
import { LastChange } from "../key/last-change";

const MAX_FLAGS = 50_000;
/** One transaction reads a page of 25 flags in each, and may have 128 operations. */
const MAX_ENVIRONMENTS = 5;
/** It gets the last column, and is the target of a promotion. */
const PRODUCTION = /\b(prod|production|live)\/flags\/$/;
const FOLDER = /^(.*\/)?flags\//s;

const closed = (prefix: string): string => prefix.replace(/[^/]$/, "$&/");

/** As for cfgctl, the prefix may lack its last slash, or name the folder itself. */
export const folderOf = (prefix: string): string => closed(prefix).replace(/((^|\/)flags\/)?$/, "$2flags/");

export function List() {
  const { prefix = "", q = "" } = route.value.query;
  const settled = useSettled(prefix, 150);
  const [creating, setCreating] = useState(false);
  const create = (
    <Button kind="primary" icon="plus" onClick={() => setCreating(true)}>
      New flag
    </Button>
  );
  return (
    <>
      <PageHeader title="Flags" actions={identity.value.writable.length > 0 && create}>
        Turn features on or off, and choose who gets them. Enter an application's prefix to see all its environments.
      </PageHeader>
      <div class="toolbar">
        <TextField
          mono
          label="Application prefix"
          placeholder="For example, /shop/"
          value={prefix}
          onChange={(prefix) => setQuery({ prefix, page: "" })}
        />
        <TextField
          type="search"
          label="Filter"
          placeholder="Part of a name"
          value={q}
          onChange={(q) => setQuery({ q, page: "" })}
        />
      </div>
      <Found prefix={parseKey(closed(settled.trim()))} text={q.toLowerCase()} />
      {creating && <NewFlag start={prefix} onClose={() => setCreating(false)} />}
    </>
  );
}

/** Returns the names of the flags in each folder below a prefix. */
function byFolder(keys: string[], prefix: string): Map<string, string[]> {
  const folders = new Map<string, string[]>();
  for (const key of keys) {
    const folder = prefix === folderOf(prefix) ? prefix : FOLDER.exec(key)?.[0];
    if (!folder?.startsWith(prefix) || folder === key) continue;
    if (!folders.has(folder)) folders.set(folder, []);
    folders.get(folder)?.push(key.slice(folder.length));
  }
  return folders;
}

/** Lists the flags below a prefix, with a column for each folder, or else the folders. Only one page is read. */
function Found({ prefix, text }: { prefix: Bytes; text: string }) {
  async function search(position: { cursor: Bytes; limit: number }, signal: AbortSignal) {
    const request = { prefix, text: "flags/", scope: "NAMES", case_sensitive: true, ...position } as const;
    const { matches, cursor } = await call("keys/search", request, { signal });
    return { rows: matches.map(({ key }) => showKey(key)), cursor };
  }
  const live = (key: Bytes) => key.startsWith(prefix) && FOLDER.test(key);
  const load = useLoad((signal) => collect((at) => search(at, signal), MAX_FLAGS, signal), [prefix], { live });
  const found = useMemo(() => byFolder(load.data?.rows ?? [], showKey(prefix)), [load.data, prefix]);
  const folders = [...found.keys()].sort((a, b) => Number(PRODUCTION.test(a)) - Number(PRODUCTION.test(b)));
  // The folders of the whole store belong to different applications.
  const hasColumns = !["", "/"].includes(prefix) && folders.length <= MAX_ENVIRONMENTS;
  const all = hasColumns ? [...new Set([...found.values()].flat())].sort() : [...found.keys()];
  const names = all.filter((name) => name.toLowerCase().includes(text));
  const total = hasColumns ? count(names.length, "flag") : count(names.length, "folder of flags", "folders of flags");
  const link = (prefix: string) => <a href={href("flags", { prefix })}>{prefix}</a>;
  const [source, target] = folders.slice(-2);
  const actions = (
    <>
      {hasColumns && target && <a href={href("compare", { source, target })}>Compare and promote</a>}
      <Pager total={names.length} />
    </>
  );
  return (
    <Loaded load={load}>
      {({ cursor }) => (
        <Card flush title={cursor ? `${total} among the first ${count(MAX_FLAGS, "key")}` : total} actions={actions}>
          {!names.length ? (
            <Empty icon="flag" title={all.length ? "Nothing matches the filter" : "No flags here"}>
              A flag is a key such as /shop/flags/checkout. You see only those that you may read.
            </Empty>
          ) : hasColumns ? (
            <Rows folders={folders} names={pageOf(names)} />
          ) : (
            <Table label="Folders" rows={pageOf(names)} rowKey={String} columns={[{ title: "Folder", cell: link }]} />
          )}
        </Card>
      )}
    </Loaded>
  );
}

async function readFlags(keys: Bytes[], signal: AbortSignal): Promise<Map<Bytes, StoredFlag>> {
  const success = keys.filter(mayRead).map((key) => ({ request_range: { key } }));
  const { responses } = await call("kv/txn", { success }, { signal });
  const found = responses.flatMap((each) => each.response_range?.kvs ?? []);
  const questions = found.map(({ key, value }) => ({ name: key, definition: sentText(value) }));
  const answers = await askAll(questions, signal);
  return new Map(found.map((stored, at) => [stored.key, { ...answers[at], stored }]));
}

function Rows({ folders, names }: { folders: string[]; names: string[] }) {
  const keys = folders.flatMap((folder) => names.map((name) => parseKey(folder + name)));
  const live = (key: Bytes) => keys.includes(key);
  const load = useLoad((signal) => readFlags(keys, signal), [JSON.stringify(keys)], { live });
  const [first = "", second] = folders;
  const address = (prefix: string, name: string) => href("flags", { prefix, name });

  function cell(folder: string, name: string) {
    const key = parseKey(folder + name);
    const flag = load.data?.get(key);
    if (!flag) return mayRead(key) ? <Badge tone="warn">Missing</Badge> : <Badge>No access</Badge>;
    return (
      <>
        <FlagSwitch name={name} flag={flag} />{" "}
        {second && (
          <a href={address(folder, name)} aria-label={`Open ${folder}${name}`}>
            Open
          </a>
        )}
        <LastChange key={String(flag.stored.mod_revision)} stored={flag.stored} />
      </>
    );
  }
  const columns: Column<string>[] = [
    { title: "Flag", cell: (name) => (second ? <strong>{name}</strong> : <a href={address(first, name)}>{name}</a>) },
    ...folders.map((folder) => ({
      title: folder.slice(0, -"flags/".length) || "No prefix",
      cell: (name: string) => cell(folder, name),
    })),
  ];
  return (
    <div class="flag-list">
      <Loaded load={load}>{() => <Table label="Flags" rows={names} rowKey={String} columns={columns} />}</Loaded>
    </div>
  );
}

function NewFlag({ start, onClose }: { start: string; onClose: () => void }) {
  const [typedPrefix, setPrefix] = useState(start);
  const [typedName, setName] = useState("");
  const [prefix, name] = [typedPrefix.trim(), typedName.trim()];
  async function edit() {
    if (!name) throw new Error("Enter a name.");
    const stray = /(?! )[\p{C}\p{Z}]/u.exec(prefix + name)?.[0];
    if (stray) throw new Error(`The key contains the invisible character U+${stray.codePointAt(0)?.toString(16)}. Type it again.`);
    const key = parseKey(folderOf(prefix) + name);
    if (!mayWrite(key)) throw new Error("You may not create this flag. Choose another prefix or name.");
    if ((await call("kv/range", { key, count_only: true })).count)
      throw new Error("This flag already exists. Choose another name.");
    const { definition } = await ask({ name });
    if (!editOf(key)) keepEdit({ ...textOf(definition as Bytes), key, baseRevision: 0n, secret: false });
    navigate(href("flags", { prefix, name }));
  }
  return (
    <Dialog title="New flag" action="Continue" onSubmit={edit} onClose={onClose}>
      <TextField
        required
        mono
        label="Name"
        hint="Programs ask for the flag by this name."
        value={typedName}
        onChange={setName}
      />
      <TextField
        mono
        label="Prefix"
        hint={`The key is ${folderOf(prefix)}${name}`}
        value={typedPrefix}
        onChange={setPrefix}
      />
    </Dialog>
  );
}
