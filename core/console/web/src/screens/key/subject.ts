import { useState } from "preact/hooks";
import { call, isOutage, type KeyValue, type ProtectionRule, type Schema } from "../../api";
import { keyringCovers } from "../../api/keyring";
import { listSchemas } from "../../api/schemas";
import { type Bytes, contains } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { type DraftEntry, propose } from "../../state/draft";
import { type Load, useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { mayWrite } from "../../state/session";
import { checkedComment, toast } from "../../ui";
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
  /** Writes a change if its base is still current. For a protected key, it opens a new proposal instead. */
  submit: (entry: DraftEntry, comment: string) => Promise<void>;
}

/** A key at a revision of the store. */
interface Reading {
  revision: bigint;
  stored?: KeyValue;
}

async function read(key: Bytes, signal: AbortSignal): Promise<Reading> {
  const { header, kvs } = await call("kv/range", { key }, { signal });
  return { revision: header?.revision ?? 0n, stored: kvs[0] };
}

async function write({ key, value, baseRevision }: DraftEntry, keepLease: boolean, comment: string): Promise<Reading> {
  const change =
    value === undefined ? { request_delete_range: { key } } : { request_put: { key, value, ignore_lease: keepLease } };
  const { header, succeeded, responses } = await call(
    "kv/txn",
    { compare: [{ key, target: "MOD", mod_revision: baseRevision }], success: [change, { request_range: { key } }] },
    { comment: checkedComment(comment) },
  ).catch((error) => {
    if (!isOutage(error)) throw error;
    const advice = "The store did not confirm the change, but may have made it. Check the value before you try again.";
    throw new Error(`${advice}\n${error.message}`);
  });
  if (!succeeded) throw new Error("The key has changed in the meantime, so nothing was written. Check its new value.");
  return { revision: header?.revision ?? 0n, stored: responses[1]?.response_range?.kvs[0] };
}

export async function loadRules(key: Bytes, signal: AbortSignal) {
  const [rules, all, covered] = await Promise.all([
    loadProtection(signal),
    listSchemas(),
    mayWrite(key) && keyringCovers(key),
  ]);
  const schemas = all.filter((schema) => contains(schema, key));
  return { rules: covering(rules, key), schemas, secret: covered || schemas.some(({ sealed }) => sealed) };
}

export function useSubject(key: Bytes): Load<Subject> {
  const reading = useLoad((signal) => read(key, signal), [key], { live: (changed) => changed === key });
  const context = useLoad((signal) => loadRules(key, signal), [key], { live: false, pollMs: RULES_POLL_MS });
  const frozenBy = useFrozenBy(key);
  // The user's own write shows at once, so that the next edit has it as its base.
  const [written, setWritten] = useState<Reading>();
  const error = reading.error ?? context.error;
  if (!reading.data || !context.data) return { error };
  const { stored } = written && written.revision > reading.data.revision ? written : reading.data;
  const { rules, schemas, secret } = context.data;

  async function submit(entry: DraftEntry, comment: string) {
    if (rules.length) return navigate(href("changes", { id: await propose([entry], comment) }));
    const result = await write(entry, !!stored?.lease, comment);
    setWritten(result);
    toast(result.stored ? "Saved" : "Deleted");
  }
  return { error, data: { key, stored, rules, schemas, frozenBy, secret: secret || isSealed(stored?.value), submit } };
}
