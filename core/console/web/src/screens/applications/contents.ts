// Reads the keys of an application. A refresh lists them again, but reads only the rows that have changed.
import { useRef } from "preact/hooks";
import { type ChangeSet, call, type Environment, type KeyEntry, type KeyValue } from "../../api";
import { decode } from "../../api/codec";
import { type Answer, askAll, sentText } from "../../api/flags";
import { postJson } from "../../api/http";
import { inspectVariables, type Variable } from "../../api/variables";
import { type Bytes, prefixRange, showKey } from "../../lib/bytes";
import { type Load, useLoad } from "../../state/load";
import { identity } from "../../state/session";
import { collect } from "../keys/pages";
import { listAll } from "../overview/proposals";
import { environmentOf, isEnvironment, listDeclared, parentOf, readLayout } from "./environments";
import type { Row } from "./rows";

export const MAX_KEYS = 50_000;
const ALL_LEVELS = 2 ** 32 - 1;
/** Beyond these, a value is read only when its row is shown. */
const COMPARED = { keys: 6000, bytes: 16 << 20 };
const REQUEST = { keys: 1000, bytes: 2 << 20 };
/** The keys of further change sets are read by the next refresh. */
const SETS_PER_REFRESH = 10;
const PENDING_POLL_MS = 4000;

/** One revision of a key. The optional fields are filled in when they are first needed. */
export interface Entry extends KeyEntry {
  /** Without its unencrypted secrets. */
  stored?: KeyValue;
  flag?: Answer;
  variable?: Variable | null;
  /** The same for the equal values of a row, however they are written. An encrypted value has none. */
  group?: number;
  /** This entry and those of the other environments, which the server compares and masks together. */
  row: Entry[];
}

export interface Contents extends ReturnType<typeof readLayout> {
  prefix: Bytes;
  entries: Map<Bytes, Entry>;
  declared: Environment[];
  /** The last key of a listing that was cut. */
  listedUpTo?: Bytes;
  isCompared: boolean;
}

const valueIn = ({ stored }: Entry) => stored?.value ?? ("" as Bytes);

/** Whether an environment has flags or settings among these keys. */
export const hasOtherKeys = (prefix: Bytes, keys: Bytes[]): boolean =>
  keys.some((key) => key.startsWith(prefix) && key !== prefix && !key.startsWith(`${prefix}env/`));

/** Returns the first entries that fit, but at least one. */
function within(limit: typeof COMPARED, entries: Entry[]): Entry[] {
  let bytes = 0;
  return entries.slice(0, limit.keys).filter(({ size_bytes }, at) => {
    bytes += Number(size_bytes);
    return !at || bytes <= limit.bytes;
  });
}

async function readValues(entries: Entry[], signal: AbortSignal): Promise<void> {
  const rowsOf = (entries: Entry[]) => [...new Set(entries.map(({ row }) => row))];
  const waiting = rowsOf(entries.filter(({ stored }) => !stored)).flat();
  async function work() {
    while (waiting.length) {
      const rows = rowsOf(within(REQUEST, waiting));
      const part = waiting.splice(0, rows.flat().length);
      const keys = rows.map((row) => row.map(({ name }) => btoa(name)));
      const cells = await postJson<({ stored: unknown; group: number | null } | null)[]>("/console/table", keys, { signal });
      for (const [at, entry] of part.entries()) {
        entry.stored ??= cells[at] ? (decode("KeyValue", cells[at].stored) as KeyValue) : undefined;
        entry.group = cells[at]?.group ?? undefined;
      }
    }
  }
  await Promise.all([work(), work()]);
}

async function describeVariables(entries: Entry[], declared: Environment[]): Promise<void> {
  const lacking = entries.filter(({ name, variable }) => variable === undefined && environmentOf(name, declared));
  const described = await inspectVariables(lacking.map(valueIn));
  for (const [at, entry] of lacking.entries()) entry.variable = described[at];
}

/** Groups keys into rows. A row keeps its known entries unless one of its keys has changed. */
function arrange(prefix: Bytes, listed: KeyEntry[], environments: Set<string>, known?: Map<Bytes, Entry>): Entry[] {
  const rows = new Map<string, Entry[]>();
  for (const key of listed) {
    const folder = key.name.slice(0, key.name.indexOf("/", prefix.length) + 1);
    const id = environments.has(folder) ? `in ${key.name.slice(folder.length)}` : `outside ${key.name}`;
    const row = rows.get(id) ?? [];
    rows.set(id, row);
    row.push({ ...key, row });
  }
  return [...rows.values()].flatMap((row) => {
    const old = known?.get(row[0]?.name as Bytes)?.row;
    const isKept = (entry: Entry, at: number) => entry.name === row[at]?.name && entry.mod_revision === row[at].mod_revision;
    return old?.length === row.length && old.every(isKept) ? old : row;
  });
}

/** The prefix of an environment stands for its application. */
export function useContents(given: Bytes): Load<Contents> {
  const last = useRef<Contents | undefined>(undefined);
  async function read(signal: AbortSignal) {
    const declared = await listDeclared();
    const prefix = isEnvironment(given, declared) && parentOf(given) !== "/" ? parentOf(given) : given;
    async function list(position: { cursor: Bytes; limit: number }) {
      const { entries, cursor } = await call("keys/list", { prefix, depth: ALL_LEVELS, ...position }, { signal });
      return { rows: entries, cursor };
    }
    const { rows, cursor } = await collect(list, MAX_KEYS, signal);
    const layout = readLayout(prefix, rows.map(({ name }) => name), declared);
    const all = arrange(prefix, rows, new Set(layout.environments), last.current?.entries);
    const entries = new Map(all.map((entry) => [entry.name, entry]));
    const compared = within(COMPARED, all);
    await readValues(compared, signal);
    await describeVariables(compared, declared);
    const listedUpTo = cursor ? rows.at(-1)?.name : undefined;
    last.current = { ...layout, prefix, entries, declared, listedUpTo, isCompared: compared.length === all.length };
    return last.current;
  }
  return useLoad(read, [given, identity.value], {
    live: (key) => key.startsWith(last.current?.prefix ?? parentOf(given)),
  });
}

/** Completes the entries of the rows in view. A cell keeps its earlier entry meanwhile, and thereby its focus. */
export function useDetails({ entries, declared }: Contents, rows: Row[]) {
  const ready = useRef(new Map<Bytes, Entry>()).current;
  const lacking = (rows: Row[]) =>
    rows.flatMap(({ keys }) => keys.flatMap((key) => entries.get(key) ?? [])).filter((it) => ready.get(it.name) !== it);
  async function read(signal: AbortSignal) {
    const wanted = lacking(rows);
    await readValues(wanted, signal);
    const flags = lacking(rows.filter(({ kind }) => kind === "flags"));
    const questions = flags.map((entry) => ({ name: showKey(entry.name), definition: sentText(valueIn(entry)) }));
    const [answers] = await Promise.all([
      flags.length ? askAll(questions, signal) : [],
      describeVariables(wanted, declared),
    ]);
    signal.throwIfAborted();
    for (const [at, entry] of flags.entries()) entry.flag = answers[at];
    for (const entry of wanted) ready.set(entry.name, entry);
  }
  const { error } = useLoad(read, [entries, JSON.stringify(rows.map(({ keys }) => keys))], { live: false });
  function entryOf(key: Bytes): Entry | undefined {
    const entry = entries.get(key);
    return entry?.variable === undefined ? entry && ready.get(key) : entry;
  }
  return { entryOf, error };
}

/** Returns for each key below a prefix the change sets that are still going to change it. */
export function usePending(prefix: Bytes): Load<Map<Bytes, ChangeSet[]>> {
  const keysOf = useRef(new Map<bigint, Bytes[]>()).current;
  async function read(signal: AbortSignal) {
    const lists = await Promise.all(
      [false, true].map((scheduled) =>
        listAll({ states: ["OPEN", "RELEASING"], scheduled, ...prefixRange(prefix) }, signal),
      ),
    );
    const pending = new Map<Bytes, ChangeSet[]>();
    const limit = keysOf.size + SETS_PER_REFRESH;
    for (const [id, set] of new Map(lists.flat().map((set) => [set.id, set]))) {
      if (set.keys > 1n && !keysOf.has(id)) {
        if (keysOf.size >= limit) continue;
        const { change_set } = await call("changesets/get", { id }, { signal, masked: true });
        keysOf.set(id, change_set?.differences.map(({ key }) => key) ?? []);
      }
      for (const key of keysOf.get(id) ?? [set.prefix]) {
        if (key.startsWith(prefix)) pending.set(key, [set, ...(pending.get(key) ?? [])]);
      }
    }
    return pending;
  }
  return useLoad(read, [prefix], { live: (key) => key.startsWith(prefix), pollMs: PENDING_POLL_MS });
}
