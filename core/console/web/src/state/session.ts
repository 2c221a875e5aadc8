import { computed, signal } from "@preact/signals";
import { call, type IdentityResponse } from "../api";
import { disconnected, postJson, token } from "../api/http";
import { type Bytes, contains, prefixRange } from "../lib/bytes";
import { hasLoggedOut, recordLogout, restart, storedSignal } from "./stored";

interface Info {
  login: "code" | "password";
  keyring: boolean;
  sso: boolean;
  version: string;
}

interface TabMessage {
  user: string | null;
  token?: string;
  signedOn?: string;
}

/** If tabs have different users, a new tab takes the login of the one that was used last. */
const LAST_USER = "user";
const NOBODY: IdentityResponse = { auth_enabled: true, user: "", root: false, roles: [], readable: [], writable: [] };

export const info = signal<Info | undefined>(undefined);
export const identity = signal(NOBODY);
/** The user whose unsaved work this tab holds. */
export const owner = storedSignal<string>("owner", "");
/** The author of the last single sign-on in this tab. */
export const signedOn = storedSignal<string>("signedOn", "");
const identifiedToken = signal<string | undefined>(undefined);
export const loggedIn = computed(() => token.value === identifiedToken.value);
export const wasLoggedIn = computed(() => identifiedToken.value !== undefined);

export const mayRead = (key: Bytes): boolean => identity.value.readable.some((range) => contains(range, key));
/** Every user may read the running steps of releases, so those do not count. */
export const mayReadKeys = (): boolean => identity.value.readable.some(({ key }) => key !== "/_cfgstore/release/");
export const mayWrite = (key: Bytes): boolean => identity.value.writable.some((range) => contains(range, key));

export function mayWriteAllBelow(prefix: Bytes): boolean {
  const { key, range_end } = prefixRange(prefix);
  return identity.value.writable.some(
    (range) => contains(range, key) && (range.range_end === range_end || contains(range, range_end)),
  );
}

export async function loadInfo(): Promise<void> {
  info.value = await fetch("/console/info")
    .then((response) => (response.ok ? response.json() : disconnected()))
    .catch(disconnected);
}

/** Asks for the current rights. Like any call, this keeps a simple token alive. */
export async function identify(): Promise<void> {
  const sentToken = token.peek();
  const found = await call("access/identity", {}, { signal: AbortSignal.timeout(30_000) });
  if (token.peek() !== sentToken) return;
  // Another user must not see what the previous one has read or written.
  if (owner.value && owner.value !== found.user) return restart("token", "signedOn");
  owner.value = found.user;
  if (JSON.stringify(found) !== JSON.stringify(identity.value)) identity.value = found;
  identifiedToken.value = sentToken;
}

export async function logInWithPassword(name: string, password: string): Promise<void> {
  token.value = (await call("auth/authenticate", { name, password }, { anonymous: true })).token;
}

export async function logInWithCode(code: string): Promise<void> {
  token.value = (await postJson<{ token: string }>("/console/session", { code }, { anonymous: true })).token;
}

/** Ends the session of every tab. */
export function logOut(): void {
  localStorage.removeItem(LAST_USER);
  recordLogout();
  restart();
}

/** Tabs pass a login to each other in memory. A message without a token asks for the login of its user. */
export function shareLogin(): void {
  const tabs = new BroadcastChannel("login");
  // Another tab may not have noticed yet that its token has expired.
  const triedTokens = new Set<string>();

  function offer(): void {
    if (loggedIn.value) tabs.postMessage({ user: owner.value, token: token.value, signedOn: signedOn.value });
  }

  function take(login: Required<TabMessage>): void {
    // The unsaved work of this tab waits for its own user.
    if (token.value || triedTokens.has(login.token) || (owner.value && owner.value !== login.user)) return;
    signedOn.value = login.signedOn;
    token.value = login.token;
  }

  function noteUser(): void {
    if (loggedIn.value && !hasLoggedOut()) localStorage.setItem(LAST_USER, owner.value);
  }

  function followLogout(): void {
    if (hasLoggedOut()) restart();
  }

  tabs.onmessage = ({ data }: MessageEvent<TabMessage>) => {
    if (hasLoggedOut()) return;
    if (data.token) take(data as Required<TabMessage>);
    else if (data.user === owner.value) offer();
  };
  token.subscribe((current) => {
    if (current) triedTokens.add(current);
    else tabs.postMessage({ user: owner.value || localStorage.getItem(LAST_USER) });
  });
  loggedIn.subscribe(() => {
    noteUser();
    if (!hasLoggedOut()) offer();
  });
  addEventListener("focus", noteUser);
  addEventListener("storage", followLogout);
  addEventListener("pageshow", followLogout);
}
