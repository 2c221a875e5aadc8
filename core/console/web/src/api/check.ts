// The warnings about a write. The server gives those of cfgctl, and the page has no rules of its own.
import type { Bytes } from "../lib/bytes";
import { postJson } from "./http";

/** The server's limit for one request. */
export const MAX_WRITES = 16;
/** A write must not hang on its warnings. */
const PATIENCE_MS = 20_000;

export interface Write {
  key: Bytes;
  /** As the store gets it, so a secret is sealed. Without one, the key is deleted. */
  value?: Bytes;
  /** The key keeps its lease. */
  expires?: boolean;
  /** The user creates the key. If its name is that of a field, the answer has the kind `field_name`. */
  isNew?: boolean;
  /** An earlier value returns. */
  isUndo?: boolean;
}

export interface Warning {
  /** A variant of `Kind` in core/write-warnings. */
  kind: string;
  /** A write with the verdict "refuse" needs a confirmation. Without a verdict, the warning is advice. */
  verdict?: "refuse" | "advise";
  key: Bytes;
  cause: string;
  hint: string | null;
}

export const isRefusal = ({ verdict }: Warning): boolean => verdict === "refuse";

export async function checkWrites(writes: Write[], isChangeSet = false, patienceMs = PATIENCE_MS): Promise<Warning[]> {
  const encoded = writes.map(({ key, value, expires, isNew, isUndo }) => ({
    key: btoa(key),
    value: value && btoa(value),
    expires,
    is_new: isNew,
    is_undo: isUndo,
  }));
  const question = { writes: encoded, is_change_set: isChangeSet };
  const warnings = await postJson<Warning[]>("/console/check", question, { signal: AbortSignal.timeout(patienceMs) });
  return warnings.map((warning) => ({ ...warning, key: atob(warning.key) as Bytes }));
}

/** Checks any number of writes, in parts. */
export async function checkAll(writes: Write[], signal: AbortSignal, isChangeSet = false): Promise<Warning[]> {
  const warnings: Warning[] = [];
  for (let at = 0; at < writes.length && !signal.aborted; at += MAX_WRITES) {
    warnings.push(...(await checkWrites(writes.slice(at, at + MAX_WRITES), isChangeSet)));
  }
  return warnings;
}

/** Whether two keys are equal, or one has the name of a path in the other. */
export const areRelated = (one: Bytes, other: Bytes): boolean =>
  one === other || one.startsWith(`${other}.`) || other.startsWith(`${one}.`);
