import { call, type KeyValue, type ProtectionRule, type Schema } from "../../api";
import { keyringCovers } from "../../api/keyring";
import { listSchemas } from "../../api/schemas";
import { type Bytes, contains } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { type DraftEntry, draftByKey } from "../../state/draft";
import { type Load, useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { saves } from "../draft/use-review";
import { covering, loadProtection, RULES_POLL_MS } from "../keys/protection";
import { useFrozenBy } from "./frozen";

/** A key, and all that decides how it can be changed. */
export interface Subject {
  key: Bytes;
  /** Undefined if the key does not exist. */
  stored?: KeyValue;
  rules: ProtectionRule[];
  schemas: Schema[];
  /** The release that has frozen the key. */
  frozenBy?: bigint;
  /** A new value must be sealed. */
  secret: boolean;
}

/** Returns an entry without a value. A second edit keeps the base of the first, to overwrite nothing unseen. */
export function entryFor({ key, stored }: Pick<Subject, "key" | "stored">): DraftEntry {
  const drafted = draftByKey.peek().get(key);
  if (drafted) return { key, base: drafted.base, baseRevision: drafted.baseRevision, conditions: drafted.conditions };
  return { key, base: stored?.value, baseRevision: stored?.mod_revision ?? 0n };
}

export async function loadRules(key: Bytes, signal?: AbortSignal) {
  const [rules, all, covered] = await Promise.all([
    loadProtection(signal),
    listSchemas(),
    mayWrite(key) && keyringCovers(key),
  ]);
  const schemas = all.filter((schema) => contains(schema, key));
  return { rules: covering(rules, key), schemas, secret: covered || schemas.some(({ sealed }) => sealed) };
}

export function useSubject(key: Bytes): Load<Subject> {
  const reading = useLoad((signal) => call("kv/range", { key }, { signal }), [key, saves.value], { live: (changed) => changed === key });
  const context = useLoad((signal) => loadRules(key, signal), [key], { live: false, pollMs: RULES_POLL_MS });
  const frozenBy = useFrozenBy(key);
  const error = reading.error ?? context.error;
  if (!reading.data || !context.data) return { error };

  const [stored] = reading.data.kvs;
  const { rules, schemas, secret } = context.data;
  return { error, data: { key, stored, rules, schemas, frozenBy, secret: secret || isSealed(stored?.value) } };
}
