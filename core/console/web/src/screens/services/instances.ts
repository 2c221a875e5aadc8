// Reads the instances of services from their keys, by the rules of core/client/src/calls/services/instance.rs.
import { call } from "../../api";
import { type Bytes, hex, type Range, toBytes, toText } from "../../lib/bytes";
import { rangesBelow } from "../../lib/ranges";
import { identity } from "../../state/session";

export const PREFIX = toBytes("/services/");
/** From best to worst. */
export const STATES = ["passing", "warning", "critical"] as const;
export const MAX_KEYS = 20_000;
const PAGE_KEYS = 1000n;

export type State = (typeof STATES)[number];

export interface Check {
  id: string;
  name?: string;
  kind: string;
  status: State;
  notes?: string;
}

export interface Instance {
  key: Bytes;
  service: string;
  id: string;
  host: string;
  address: string;
  port: number;
  status: State;
  tags: string[];
  meta: Record<string, string>;
  weights: { passing: number; warning: number };
  checks: Check[];
}

const escaped = (part: string) => toBytes(part).replace(/[^\w.:-]/g, (byte) => `%${hex(byte).toUpperCase()}`);

/** Names match without regard to ASCII case. */
export const prefixOf = (service: string) =>
  `${PREFIX}${escaped(service.replace(/[A-Z]/g, (letter) => letter.toLowerCase()))}/` as Bytes;

const isText = (value: unknown) => typeof value === "string";
const isState = (value: unknown) => STATES.some((state) => state === value);
const isU16 = (value: number) => Number.isInteger(value) && value >= 0 && value < 65_536;
const isCheck = ({ id, name = "", kind, status, notes = "" }: Check) =>
  [id, name, kind, notes].every(isText) && isState(status);

/** Returns nothing for any other key below the prefix, which applications may use for their own data. */
function parse(key: Bytes, value: Bytes): Instance[] {
  try {
    const stored = JSON.parse(toText(value) ?? "");
    const weights = { passing: 1, warning: 1, ...stored.weights };
    const instance: Instance = { tags: [], meta: {}, checks: [], ...stored, weights, key };
    const { service, id, host, address, port, status, tags, meta, checks } = instance;
    const isValid =
      [service, id, host, address, ...Object.values(meta)].every(isText) &&
      [port, weights.passing, weights.warning].every(isU16) &&
      isState(status) &&
      tags.every(isText) &&
      checks.every(isCheck);
    // Permissions cover keys, so a value counts only under its own key.
    return isValid && key === `${prefixOf(service)}${escaped(id)}@${escaped(host)}` ? [instance] : [];
  } catch {
    return [];
  }
}

export const readableBelow = (prefix: Bytes): Range[] => rangesBelow(prefix, identity.value.readable);

/** Loads the instances below a prefix that the user may read, in the order of their keys. */
export async function loadInstances(prefix: Bytes, signal: AbortSignal) {
  const instances: Instance[] = [];
  let left = MAX_KEYS;
  for (let { key, range_end } of readableBelow(prefix)) {
    for (let more = true; more; ) {
      if (left <= 0) return { instances, isCut: true };
      const page = await call("kv/range", { key, range_end, limit: PAGE_KEYS }, { signal });
      instances.push(...page.kvs.flatMap((kv) => parse(kv.key, kv.value)));
      left -= page.kvs.length;
      key = `${page.kvs.at(-1)?.key}\0` as Bytes;
      more = page.more;
    }
  }
  return { instances, isCut: false };
}

export function endpoint({ address, port }: Instance): string {
  if (!port) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}
