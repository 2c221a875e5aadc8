// What a ready role can cover: an application, or one of its environments.
import { call } from "../../api";
import { parseKey } from "../../lib/bytes";
import { listDeclared, placeOf, prefixOf } from "../applications/environments";

export const scopeOf = (prefix: string) => prefix.replace(/^\/|\/$/g, "");

/** Returns each application, followed by its environments. The suggested one may lie deeper than the listing goes. */
export async function readScopes(suggested: string, signal: AbortSignal): Promise<[string, string][]> {
  const [{ entries }, declared] = await Promise.all([call("keys/list", { prefix: parseKey("/"), depth: 2 }, { signal }), listDeclared()]);
  const scopes = new Map<string, string>(suggested ? [[suggested, suggested]] : []);
  for (const key of [...entries.map(({ name }) => name), ...declared.map(prefixOf)]) {
    const { application, environment } = placeOf(key, declared);
    const [whole, part] = [scopeOf(application), scopeOf(application + environment)];
    if (whole && key.startsWith(application)) scopes.set(whole, `${whole}, all environments`);
    if (environment) scopes.set(part, part);
  }
  return [...scopes].sort();
}
