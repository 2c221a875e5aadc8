// State that lasts as long as the tab: it survives navigation, a reload and a new login.
import { type Signal, signal } from "@preact/signals";

/** Storing a large document at each keystroke would slow the editor, so that is done once a second. */
const LARGE_LENGTH = 50_000;
const LARGE_DELAY_MS = 1000;

const large = new Set<string>();
const postponed = new Map<string, unknown>();
const signals = new Map<string, Signal<unknown>>();
const withheld = new Set<string>();
let restarting = false;

/** Names the time of the browser's last logout. A tab that was closed or suspended then finds it on its return. */
const LOGOUT = "logout";
const knownLogout = localStorage.getItem(LOGOUT);

export const hasLoggedOut = (): boolean => localStorage.getItem(LOGOUT) !== knownLogout;
export const recordLogout = (): void => localStorage.setItem(LOGOUT, String(Date.now()));

function clear(): void {
  sessionStorage.clear();
  if (knownLogout) sessionStorage.setItem(LOGOUT, knownLogout);
}

if (sessionStorage.getItem(LOGOUT) !== knownLogout) clear();

document.addEventListener("visibilitychange", flush);
addEventListener("beforeunload", flush);
addEventListener("pageshow", () => {
  restarting = false;
});

/** Makes the browser ask before it leaves unsaved work. It does not tell a reload from the end of the tab. */
export function askBeforeLeaving(hasWork: () => boolean): void {
  addEventListener("beforeunload", (event) => {
    if (!restarting && hasWork()) event.preventDefault();
  });
}

function read(name: string): unknown {
  try {
    return JSON.parse(sessionStorage.getItem(name) ?? "null", (_, item) => (item?.$int ? BigInt(item.$int) : item));
  } catch {
    return undefined;
  }
}

function write(name: string, value: unknown): void {
  try {
    // If the new value does not fit, a reload must not bring back an older one.
    sessionStorage.removeItem(name);
    if (withheld.has(name)) return;
    const json = JSON.stringify(value, (_, item) => (typeof item === "bigint" ? { $int: String(item) } : item));
    if (json?.length > LARGE_LENGTH) large.add(name);
    else large.delete(name);
    if (json) sessionStorage.setItem(name, json);
  } catch {
    // The value stays in memory, and the browser asks before it leaves the page.
  }
}

function flush(): void {
  for (const [name, value] of postponed) write(name, value);
  postponed.clear();
}

function store(name: string, value: unknown): void {
  if (large.has(name)) {
    if (!postponed.size) setTimeout(flush, LARGE_DELAY_MS);
    postponed.set(name, value);
  } else write(name, value);
}

/** Returns the same signal for the same name, so a component may call it while it renders. */
export function storedSignal<T>(name: string, initial: T): Signal<T> {
  let stored = signals.get(name);
  if (!stored) {
    stored = signal(read(name) ?? initial);
    stored.subscribe((value) => store(name, value === initial ? undefined : value));
    signals.set(name, stored);
  }
  return stored as Signal<T>;
}

/** Keeps a signal out of the browser's storage while it may have a secret. */
export function withhold(name: string, hasSecret: boolean): void {
  if (hasSecret) withheld.add(name);
  else if (!withheld.delete(name)) return;
  postponed.delete(name);
  write(name, signals.get(name)?.peek());
}

/** Goes to a page that returns to this tab, whose stored work is then still there. */
export function visit(address: string): void {
  // The content of a dialog is not stored.
  restarting = !document.querySelector("dialog") && !withheld.size;
  location.assign(address);
}

/** Forgets everything but the named values. The reload also clears the page's memory. */
export function restart(...kept: string[]): void {
  postponed.clear();
  clear();
  for (const name of kept) write(name, signals.get(name)?.peek());
  restarting = true;
  location.reload();
}
