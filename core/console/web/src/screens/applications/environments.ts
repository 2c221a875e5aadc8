// Finds applications and their environments. Those that are not declared are recognised by their prefixes.
import { call, type Environment } from "../../api";
import { type Bytes, showKey } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { RULES_POLL_MS } from "../keys/protection";

/** In the order in which a change passes them. Any other name comes just before production. */
const STAGES = [
  /^(local|dev|develop|development)-?\d*$/i,
  /^(test|testing|ci|qa|sandbox|preview)-?\d*$/i,
  /^(stage|stg|uat)-?\d*$|(^|[-_.])(staging|pre-?prod)\d*($|[-_.])/i,
  /^live$|(^|[-_.])(prod|production|prd)\d*($|[-_.])/i,
];
/** More folders than these with the same keys are records, such as customers. */
const MAX_SIMILAR_FOLDERS = 12;

export const prefixOf = ({ name }: Environment) => `/${name}/` as Bytes;
export const variableKey = (environment: Environment, name: string) => `${prefixOf(environment)}env/${name}` as Bytes;
export const variableName = (key: Bytes): string => key.slice(key.lastIndexOf("/") + 1);
export const parentOf = (prefix: Bytes) => prefix.replace(/[^/]*\/$/, "") as Bytes;
export const lastName = (prefix: Bytes): string => showKey(prefix.slice(parentOf(prefix).length, -1) as Bytes);
export const titleOf = (application: Bytes): string => showKey(application).replace(/^\/|\/$/g, "") || "Top level";

const stageOf = (prefix: Bytes) => STAGES.findIndex((names) => names.test(lastName(prefix)));
export const rankOf = (prefix: Bytes) => (stageOf(prefix) < 0 ? STAGES.length - 1.5 : stageOf(prefix));

let listing: Promise<Environment[]> | undefined;

/** Callers at the same time share one request. */
export function listDeclared(): Promise<Environment[]> {
  listing ??= call("environments/list", {})
    .then(({ environments }) => environments)
    .finally(() => {
      listing = undefined;
    });
  return listing;
}

export const useDeclared = (): Environment[] | undefined =>
  useLoad(listDeclared, [], { live: (key) => key.endsWith("/env/"), pollMs: RULES_POLL_MS }).data;

/** Returns the environment of which the key is a variable. */
export const environmentOf = (key: Bytes, declared: Environment[] = []): Environment | undefined =>
  declared.find((each) => key.startsWith(variableKey(each, "")) && key !== variableKey(each, ""));

/** Whether a prefix is one environment of its parent. `/shop/` is an application even if it is declared. */
export function isEnvironment(prefix: Bytes, declared: Environment[]): boolean {
  const own = declared.map(prefixOf).filter((each) => each.startsWith(prefix));
  if (own.length) return own.includes(prefix) && parentOf(prefix) !== "/";
  return stageOf(prefix) >= 0 && (parentOf(prefix).length > 1 || /^\/[a-z]+\/$/.test(prefix));
}

export interface Place {
  application: Bytes;
  environment?: string;
  /** The rest of the key. */
  name: Bytes;
}

export function placeOf(key: Bytes, declared: Environment[] = []): Place {
  const all = [...key.matchAll(/\//g)].map(({ index }) => key.slice(0, index + 1) as Bytes);
  const flags = all.find((folder) => lastName(folder) === "flags");
  const folders = all.filter((folder) => !flags || folder < flags);
  const own = environmentOf(key, declared);
  const candidates = (own ? [prefixOf(own)] : folders).filter((folder) => isEnvironment(folder, declared));
  // In /test/prod/, the first name is that of the application.
  const found = candidates.find((folder) => parentOf(folder) !== "/") ?? candidates[0];
  const top = folders.find((folder) => folder !== "/") ?? parentOf(`${key}/` as Bytes);
  const prefix = found ?? (flags ? parentOf(flags) : top);
  const name = key.slice(prefix.length) as Bytes;
  return found ? { application: parentOf(found), environment: lastName(found), name } : { application: prefix, name };
}

/** Returns the prefix of the environment to which a key belongs. */
export function environmentPrefix(key: Bytes, declared: Environment[]): Bytes | undefined {
  const { environment, name } = placeOf(key, declared);
  const prefix = key.slice(0, key.length - name.length) as Bytes;
  return environment || declared.some((each) => prefixOf(each) === prefix) ? prefix : undefined;
}

export const applicationHref = (application: Bytes): string => href("application", { prefix: showKey(application) });

/** Returns the address of a key's row in the table of its application. */
export function rowHref(key: Bytes, declared?: Environment[]): string {
  const { application, name } = placeOf(key, declared);
  return href("application", { prefix: showKey(application), q: showKey(name).replace(/^(env|flags)\//, "") });
}

/** Sorts the folders below a prefix into its environments and further applications, by two levels of names. */
export function readLayout(prefix: Bytes, names: Bytes[], declared: Environment[]) {
  const folders = new Map<Bytes, Set<string>>();
  const own = declared.map(prefixOf);
  for (const name of [...names, ...own].filter((each) => each.startsWith(prefix))) {
    const [, first, second = ""] = /^([^/]+\/)([^/]*\/?)/.exec(name.slice(prefix.length)) ?? [];
    const folder = (prefix + first) as Bytes;
    if (first && first !== "flags/") folders.set(folder, (folders.get(folder) ?? new Set<string>()).add(second));
  }
  const environments = own.filter((each) => each === prefix);
  const applications: Bytes[] = [];
  const others: Bytes[] = [];
  for (const [folder, inside] of folders) {
    const parts = [...inside];
    const hasEnvironments =
      own.some((each) => each !== folder && each.startsWith(folder)) ||
      parts.some((part) => part.endsWith("/") && isEnvironment((folder + part) as Bytes, declared));
    const isTop = prefix.length < 2;
    if (isEnvironment(folder, declared) && !(isTop && hasEnvironments)) environments.push(folder);
    else if (isTop || hasEnvironments) applications.push(folder);
    else (inside.has("flags/") ? environments : others).push(folder);
  }
  function resembles(one: Bytes, other: Bytes) {
    const parts = [...(folders.get(one) ?? [])];
    return parts.filter((part) => folders.get(other)?.has(part)).length > parts.length / 2;
  }
  if (others.length <= MAX_SIMILAR_FOLDERS) {
    // Folders such as db/ and cache/ share names too, so without a known environment all must be alike.
    const areAlike =
      !environments.length && others.length > 1 && others.every((a) => others.every((b) => resembles(a, b)));
    environments.push(...others.filter((folder) => areAlike || environments.some((known) => resembles(folder, known))));
  }
  return { environments: environments.sort().sort((a, b) => rankOf(a) - rankOf(b)), applications: applications.sort() };
}
