// Arranges the keys of an application in rows, with a key for each environment.
import type { ChangeSet, Environment } from "../../api";
import { type Bytes, showKey } from "../../lib/bytes";
import { mayRead } from "../../state/session";
import { isMet } from "../changes/summary";
import { isUnderFlags } from "../../lib/flag-folder";
import type { Contents } from "./contents";
import { environmentOf, variableKey } from "./environments";

export const KINDS = { flags: "Flags", settings: "Settings", variables: "Variables" };
export const STATES = { missing: "Missing", differs: "Different", review: "Awaiting review", scheduled: "Scheduled" };

export type Kind = keyof typeof KINDS;
export type State = keyof typeof STATES;

export interface Row extends Record<State, boolean> {
  id: string;
  kind: Kind;
  name: string;
  /** The key without its environment's prefix. */
  path: Bytes;
  /** It is outside all environments, and so has only one key. */
  isShared: boolean;
  keys: Bytes[];
}

/** Returns the prefix of the environment of one of a row's keys. */
export const folderOf = ({ path }: Row, key: Bytes): Bytes => key.slice(0, -path.length) as Bytes;

const awaitsReview = (set: ChangeSet) => set.state === "OPEN" && !(set.schedule && set.requirements.every(isMet));

function kindOf(key: Bytes, path: Bytes, declared: Environment[]): Kind {
  if (environmentOf(key, declared)) return "variables";
  return isUnderFlags(path) ? "flags" : "settings";
}

export function readRows(contents: Contents, columns: Bytes[], pending: Map<Bytes, ChangeSet[]>, drafted: Bytes[]): Row[] {
  const { prefix, entries, environments, applications, declared, listedUpTo } = contents;
  const folders = new Set([...environments, ...applications]);
  const declarations = new Set(declared.map((each) => variableKey(each, "")));
  const rows = new Map<string, Row>();
  for (const key of [...entries.keys(), ...pending.keys(), ...drafted]) {
    const first = key.slice(0, key.indexOf("/", prefix.length) + 1) as Bytes;
    const folder = folders.has(first) ? first : prefix;
    const path = key.slice(folder.length) as Bytes;
    const isShared = !columns.includes(folder);
    const id = `${isShared} ${path}`;
    if (!path || rows.has(id) || declarations.has(key) || (isShared && folders.has(folder))) continue;
    const keys = isShared ? [key] : columns.map((column) => (column + path) as Bytes);
    const kind = kindOf(keys.find((each) => environmentOf(each, declared)) ?? key, path, declared);
    const sets = keys.flatMap((each) => pending.get(each) ?? []);
    const secrets = keys.flatMap((each) => entries.get(each)?.variable ?? []).filter(({ secret }) => secret);
    const lacksSecret = secrets.some(({ empty }) => empty) && secrets.some(({ empty }) => !empty);
    const isNew = keys.every((each) => !entries.has(each));
    const isAbsent = (each: Bytes) => !entries.has(each) && !(isNew && drafted.includes(each));
    rows.set(id, {
      id,
      kind,
      path,
      keys,
      isShared,
      name: kind === "settings" ? showKey(path) : showKey(path).replace(/^(env|flags)\//, ""),
      missing:
        lacksSecret || keys.some((each) => isAbsent(each) && mayRead(each) && !(listedUpTo && each > listedUpTo)),
      differs: new Set(keys.flatMap((each) => entries.get(each)?.group ?? [])).size > 1,
      review: sets.some(awaitsReview),
      scheduled: sets.some((set) => set.schedule || set.awaits_end),
    });
  }
  return [...rows.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}
