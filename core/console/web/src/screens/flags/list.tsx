import { useState } from "preact/hooks";
import { call } from "../../api";
import { type Bytes, parseKey, showKey, toText } from "../../lib/bytes";
import { count } from "../../lib/format";
import { isSealed, visible } from "../../lib/values";
import { editOf, keepEdit } from "../../state/edits";
import { useLoad, useSettled } from "../../state/load";
import { href, navigate, route, setQuery } from "../../state/router";
import { identity, mayWrite } from "../../state/session";
import { Badge, Button, Card, type Column, Dialog, Empty, Loaded, PageHeader, Table, TextField } from "../../ui";
import { Pager, pageOf } from "../cluster/parts";
import { textOf } from "../key/text";
import { collect } from "../keys/pages";
import { type Answer, ask, askAll } from "./ask";

const MAX_FLAGS = 50_000;
/** A value that is cut here is still too long for a flag, and fits into a request. */
export const MAX_SENT_LENGTH = 100_000;
const FOLDER = /^(.*\/)?flags\//s;

/** As for cfgctl, the prefix may lack its last slash, or name the folder itself. */
export const folderOf = (prefix: string): string =>
  prefix.replace(/[^/]$/, "$&/").replace(/((^|\/)flags\/)?$/, "$2flags/");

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
        Choose which users get a feature.
      </PageHeader>
      <div class="toolbar">
        <TextField
          mono
          label="Application's prefix"
          placeholder="/shop/"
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
      <Found folder={settled && folderOf(settled)} text={q.toLowerCase()} />
      {creating && <NewFlag start={prefix} onClose={() => setCreating(false)} />}
    </>
  );
}

/** Lists the flags of a folder, or without one the folders. Only the flags of one page are read. */
function Found({ folder, text }: { folder: string; text: string }) {
  const prefix = parseKey(folder);
  async function search(position: { cursor: Bytes; limit: number }, signal: AbortSignal) {
    const request = { prefix, text: "flags/", scope: "NAMES", case_sensitive: true, ...position } as const;
    const { matches, cursor } = await call("keys/search", request, { signal });
    return { rows: matches.map(({ key }) => showKey(key)), cursor };
  }
  const live = (key: Bytes) => key.startsWith(prefix) && FOLDER.test(key);
  const load = useLoad((signal) => collect((at) => search(at, signal), MAX_FLAGS, signal), [prefix], { live });
  const { rows = [], cursor } = load.data ?? {};
  const all = new Set(rows.map((key) => (folder ? key.slice(showKey(prefix).length) : (FOLDER.exec(key)?.[0] ?? ""))));
  const names = [...all].filter((name) => name !== "" && name.toLowerCase().includes(text));
  const total = folder ? count(names.length, "flag") : count(names.length, "folder of flags", "folders of flags");
  const folders = [{ title: "Folder", cell: (prefix: string) => <a href={href("flags", { prefix })}>{prefix}</a> }];
  return (
    <Loaded load={load}>
      {() => (
        <Card
          flush
          title={cursor ? `${total} among the first ${count(MAX_FLAGS, "key")}` : total}
          actions={<Pager total={names.length} />}
        >
          {!names.length ? (
            <Empty icon="flag" title="No flags here">
              A flag is a key such as /shop/flags/checkout. You see only those that you may read.
            </Empty>
          ) : folder ? (
            <Rows folder={folder} names={pageOf(names)} />
          ) : (
            <Table label="Folders" rows={pageOf(names)} rowKey={String} columns={folders} />
          )}
        </Card>
      )}
    </Loaded>
  );
}

type Row = Answer & { name: string; sealed: boolean };

export function State({ definition, enabled, sealed }: Answer & { sealed?: boolean }) {
  if (sealed) return <Badge tone="info">Sealed</Badge>;
  return (
    <Badge tone={!definition ? "bad" : enabled ? "good" : "neutral"}>
      {!definition ? "Invalid" : enabled ? "On" : "Off"}
    </Badge>
  );
}

export const audienceOf = ({ enabled, audience }: Answer): string =>
  audience ? visible(`${enabled ? "" : "when on, "}${audience}`) : "";

function Rows({ folder, names }: { folder: string; names: string[] }) {
  const keys = names.map((name) => parseKey(folder + name));
  async function read(signal: AbortSignal): Promise<Row[]> {
    const { responses } = await call(
      "kv/txn",
      { success: keys.map((key) => ({ request_range: { key } })) },
      { signal },
    );
    const found = names.flatMap(
      (name, at) => responses[at]?.response_range?.kvs.map(({ value }) => ({ name, value })) ?? [],
    );
    const questions = found.map(({ name, value }) => ({
      name,
      definition: toText(value.slice(0, MAX_SENT_LENGTH) as Bytes) ?? "\ufffd",
    }));
    const answers = await askAll(questions, signal);
    return found.map(({ name, value }, at) => ({ ...answers[at], name, sealed: isSealed(value) }));
  }
  const load = useLoad(read, [JSON.stringify(keys)], { live: (key) => keys.includes(key) });
  const columns: Column<Row>[] = [
    { title: "Flag", cell: ({ name }) => <a href={href("flags", { prefix: folder, name })}>{name}</a> },
    { title: "State", cell: (row) => <State {...row} /> },
    {
      title: "Audience",
      cell: (row) => !row.sealed && [audienceOf(row), visible(row.problem ?? "")].filter(Boolean).join("; "),
    },
  ];
  return (
    <Loaded load={load}>
      {(rows) => <Table label="Flags" rows={rows} rowKey={({ name }) => name} columns={columns} />}
    </Loaded>
  );
}

function NewFlag({ start, onClose }: { start: string; onClose: () => void }) {
  const [prefix, setPrefix] = useState(start);
  const [name, setName] = useState("");
  async function edit() {
    const key = parseKey(folderOf(prefix) + name);
    if (!mayWrite(key)) throw new Error("Your roles may not write this flag. Choose another prefix or name.");
    if ((await call("kv/range", { key, count_only: true })).count)
      throw new Error("This flag exists. Choose another name.");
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
        value={name}
        onChange={setName}
      />
      <TextField
        mono
        label="Prefix"
        hint={`The key is ${folderOf(prefix)}${name}`}
        value={prefix}
        onChange={setPrefix}
      />
    </Dialog>
  );
}
