// A view's address is in the fragment: `#/screen?name=value`.
import { signal } from "@preact/signals";
import { type Bytes, showKey } from "../lib/bytes";

export type Query = Record<string, string | number | bigint | undefined>;

function parse(): { screen: string; query: Record<string, string | undefined> } {
  const [, screen, search] = /^#\/([^?]*)\??(.*)/.exec(location.hash) ?? [];
  const query = Object.fromEntries(new URLSearchParams(search));
  return { screen: screen || "overview", query };
}

export const route = signal(parse());

addEventListener("hashchange", () => {
  if (!location.hash.startsWith("#code=")) route.value = parse();
});

/** Leaves out parameters that are empty. */
export function href(screen: string, query: Query = {}): string {
  const pairs = Object.entries(query).map(([name, value]) => [name, String(value ?? "")]);
  const text = String(new URLSearchParams(pairs.filter(([, value]) => value))).replaceAll("%2F", "/");
  return `#/${screen}${text && `?${text}`}`;
}

export const keyHref = (key: Bytes, query?: Query): string => href("key", { key: showKey(key), ...query });
export const prefixHref = (prefix: Bytes, query?: Query): string => href("keys", { prefix: showKey(prefix), ...query });

export function navigate(address: string): void {
  location.hash = address;
}

/** Changes parameters of the current view, without a new entry in the browser's history. */
export function setQuery(query: Query): void {
  replaceAddress(href(route.value.screen, { ...route.value.query, ...query }));
}

export function replaceAddress(address: string): void {
  history.replaceState(null, "", address);
  route.value = parse();
}

/** Reads a revision or an id. Anything else gives undefined. */
export const parseInteger = (text = ""): bigint | undefined => (/^\d{1,18}$/.test(text) ? BigInt(text) : undefined);
