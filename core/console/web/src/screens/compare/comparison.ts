// Reads two prefixes and the target's lists, as `cfgctl compare` does.
import { Code, call, hasCode, type KeyValue } from "../../api";
import { openSealed } from "../../api/keyring";
import { type Bytes, prefixRange, showKey, toBytes, toText } from "../../lib/bytes";
import { formatNumber } from "../../lib/format";
import { info, mayRead } from "../../state/session";
import { differencesOf, isEnvelope, isList } from "./differences";
import { LIST_MEMBER, namesOf } from "./rows";

const MAX_KEYS = 20_000n;
const CANDIDATES = "/_cfgstore/canary/";

export type Comparison = Awaited<ReturnType<typeof compare>>;

async function readSide(prefix: Bytes, signal: AbortSignal) {
  const found = await call("kv/range", { ...prefixRange(prefix), limit: MAX_KEYS }, { signal }).catch((error) => {
    if (hasCode(error, Code.PermissionDenied)) {
      error.message = `You may not read all of ${showKey(prefix)}. A longer prefix needs fewer rights.`;
    }
    throw error;
  });
  if (found.more) {
    throw new Error(`${showKey(prefix)} has more than ${formatNumber(MAX_KEYS)} keys. Use \`cfgctl compare\`.`);
  }
  const keys = new Map(found.kvs.map((kv) => [kv.key.slice(prefix.length), kv]));
  return { revision: found.header?.revision ?? 0n, keys };
}

/** Returns undefined for a key other than the target's own that holds something else, or cannot be opened. */
async function readNames(kv: KeyValue, isOwn: boolean): Promise<Bytes[] | undefined> {
  const subject = `The key ${showKey(kv.key)} must list what is not promoted`;
  const opens = isEnvelope(kv) && info.value?.keyring;
  if (isOwn && isEnvelope(kv) && !opens) throw new Error(`${subject}, but is sealed. Use cfgctl ui --keyring.`);
  const unopened = (error: unknown) => (isOwn ? Promise.reject(error) : kv.value);
  const value = opens ? await openSealed(kv.key, kv.value).catch(unopened) : kv.value;
  const names = namesOf(value);
  if (!names && !isOwn && !value.includes(LIST_MEMBER)) return undefined;
  if (names) return names.map((name) => (kv.key + toBytes(name)) as Bytes);
  throw new Error(`${subject}, but is damaged. It needs a value such as \`{"${LIST_MEMBER}": ["database.host"]}\`.`);
}

/** Reads the lists of the target, of the folders in it, and of those above it that the user may read. */
async function readLists(target: Bytes, stored: Map<string, KeyValue>, signal: AbortSignal) {
  const places = new Map<Bytes, KeyValue | undefined>([[target, undefined]]);
  const text = toText(target);
  for (const { index = 0, 0: separator } of (text ?? target).matchAll(/[^\p{Alphabetic}\p{N}](?!$)/gu)) {
    const start = (text ?? target).slice(0, index + separator.length);
    const key = text ? toBytes(start) : (start as Bytes);
    if (mayRead(key)) places.set(key, (await call("kv/range", { key }, { signal })).kvs[0]);
  }
  for (const [name, kv] of stored) if (isList(name, kv)) places.set(kv.key, kv);
  const [names, shown, ignored]: [Bytes[], Bytes[], Bytes[]] = [[], [], []];
  for (const [key, kv] of places) {
    const listed = kv ? await readNames(kv, key === target) : [];
    if (!listed) ignored.push(key);
    for (const name of listed ?? []) {
      names.push(name);
      // The names of a sealed list get no warning, because that would show them.
      if (!isEnvelope(kv) && name.startsWith(target)) shown.push(name);
    }
  }
  const lists = [...places].map(([key, kv]) => ({ key, mod_revision: kv?.mod_revision ?? 0n }));
  return { names, shown, ignored, lists };
}

/** `frozen` are keys of the target, `lists` the keys that could hold a list, and `unknown` their unmatched names. */
export async function compare(source: Bytes, target: Bytes, signal: AbortSignal) {
  if (source.startsWith(target) || target.startsWith(source)) {
    throw new Error("The prefixes overlap. Name two prefixes beside each other.");
  }
  if ([source, target].some((prefix) => "/_cfgstore/".startsWith(prefix.slice(0, 11)))) {
    throw new Error("A prefix includes cfgstore's own keys. Name the prefix of an application.");
  }
  const [from, to] = await Promise.all([readSide(source, signal), readSide(target, signal)]);
  if (![...from.keys].some(([name, kv]) => !kv.lease && !isList(name, kv))) {
    throw new Error(`The source ${showKey(source)} has no permanent keys. Check the prefix.`);
  }
  const { names, shown, ignored, lists } = await readLists(target, to.keys, signal);
  const candidates = { ...prefixRange((CANDIDATES + target) as Bytes), keys_only: true };
  const released = mayRead(candidates.key) ? (await call("kv/range", candidates, { signal })).kvs : [];
  const frozen = new Set(released.map(({ key }) => key.slice(CANDIDATES.length)));
  const { differences, found } = differencesOf(from.keys, to.keys, target, names);
  const unknown = shown.filter((name) => !found.has(name));
  return { revision: from.revision, differences, frozen, lists, ignored, unknown };
}
