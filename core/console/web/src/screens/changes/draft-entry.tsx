import { call, type KeyValue } from "../../api";
import { toStored } from "../../api/keyring";
import { type Bytes, showKey } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { addToDraft, type DraftEntry, draft, removeFromDraft } from "../../state/draft";
import { type Load, useAction, useLoad } from "../../state/load";
import { keyHref } from "../../state/router";
import { identity, mayRead, mayWrite } from "../../state/session";
import { Badge, Button, Confirm, ErrorNotice } from "../../ui";
import { useEnvironmentOf } from "../applications/environments";
import { merge, resolution } from "../key/conflict";
import { DifferenceCard } from "./difference";

/** Well below the default of --max-txn-ops. */
const READS_PER_CALL = 50;

export const mayPropose = ({ key }: DraftEntry): boolean => mayRead(key) && mayWrite(key);
export const isOutdated = (entry: DraftEntry, current?: KeyValue): boolean =>
  entry.baseRevision !== (current?.mod_revision ?? 0n);

/** Follows the stored state of the draft's keys. Entries only leave the draft while it is shown. */
export function useCurrent(entries: DraftEntry[]): Load<Map<Bytes, KeyValue>> {
  const keys = entries.filter(mayPropose).map(({ key }) => key);
  async function read(signal: AbortSignal) {
    const found = new Map<Bytes, KeyValue>();
    for (let at = 0; at < keys.length; at += READS_PER_CALL) {
      const success = keys.slice(at, at + READS_PER_CALL).map((key) => ({ request_range: { key } }));
      const { responses } = await call("kv/txn", { success }, { signal });
      for (const kv of responses.flatMap(({ response_range }) => response_range?.kvs ?? [])) found.set(kv.key, kv);
    }
    return found;
  }
  return useLoad(read, [identity.value], { live: (key) => keys.includes(key) });
}

/** A copied or rebased entry has not passed the editor, and its key may have become a secret. */
export async function sealEntry(entry: DraftEntry): Promise<DraftEntry> {
  const { key, value, base } = entry;
  return value === undefined ? entry : { ...entry, value: await toStored(key, value, isSealed(base)) };
}

export function EntryCard({ entry, current }: { entry: DraftEntry; current?: KeyValue }) {
  const { key, value, base, baseRevision } = entry;
  const allowed = mayPropose(entry);
  const isVariable = !!useEnvironmentOf(key);
  const conflict = allowed && isOutdated(entry, current);
  // Such a value holds the target's own parts as they were at the comparison.
  const promoted = !!entry.conditions;
  const check = async (signal: AbortSignal) =>
    allowed && value !== undefined ? call("schemas/check", { key, value }, { signal }) : undefined;
  const verdict = useLoad(check, [value, allowed], { live: false });
  const actions = (
    <>
      {conflict &&
        (promoted ? <small>Remove it, and compare again.</small> : <Resolve entry={entry} current={current} />)}
      {allowed && !isVariable && (
        <a class="button small" href={keyHref(key)}>
          Edit
        </a>
      )}
      {!allowed && <Badge tone="bad">You may no longer change this key</Badge>}
      <Confirm
        verb="Remove"
        object={`${showKey(key)} from the draft`}
        done="The change is removed."
        onConfirm={() => removeFromDraft(key)}
      >
        You lose this edit. The stored key stays as it is.
      </Confirm>
    </>
  );
  const difference = { key, base, base_revision: baseRevision, proposed: value, conflict, current: current?.value };
  return (
    <DifferenceCard
      difference={difference}
      violations={verdict.data?.violations?.violations}
      together={new Map(draft.value.map(({ key, value }) => [key, value]))}
      actions={actions}
    />
  );
}

/** Bases the entry on the stored value. There is no button until it is known whether the two can be merged. */
function Resolve({ entry, current }: { entry: DraftEntry; current?: KeyValue }) {
  const { key, value, base } = entry;
  const baseRevision = current?.mod_revision ?? 0n;
  const attempt = async (signal: AbortSignal) => ({ merged: await merge(key, [base, value, current?.value], signal) });
  const { data, error } = useLoad(attempt, [entry, baseRevision], { live: false });
  const resolve = useAction(async () => {
    const next = data?.merged ? await toStored(key, data.merged.value, isSealed(value)) : value;
    addToDraft(await sealEntry({ ...entry, value: next, base: current?.value, baseRevision }));
  });
  if (!data) return <ErrorNotice error={error} />;
  const { isClean, outcome, label } = resolution(data.merged);
  return (
    <>
      <ErrorNotice error={resolve.error} />
      <small>{outcome}</small>
      <Button small kind={isClean ? "primary" : undefined} onClick={resolve.run}>
        {label}
      </Button>
    </>
  );
}
