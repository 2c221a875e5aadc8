// Takes back a whole change. It ends in the same review as a draft, but leaves the draft alone.
import { useMemo, useState } from "preact/hooks";
import { call, type Environment } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import type { DraftEntry } from "../../state/draft";
import { Checkbox, Dialog, Loaded, Notice } from "../../ui";
import { labelOf, nameOf, useNaming } from "../changes/key-title";
import { RestoredTemporary } from "../changes/scheduled";
import { ReviewFields } from "../draft/review";
import { type Edits, useReview } from "../draft/use-review";
import { type Part, planUndo, type Reversal, readRevisions } from "./undo-plan";
import { useFirst } from "./use-first";

const KEYS_NAMED = 10;

interface UndoProps {
  revisions: bigint[];
  /** The parts of the same change that went to protected environments. */
  proposals?: bigint[];
  /** What the user has clicked on, which can also be undone alone. */
  part?: Part & { name: string };
  onClose: () => void;
}

function listOf(names: string[]): string {
  const distinct = [...new Set(names)];
  const listed = distinct.slice(0, KEYS_NAMED).join(", ");
  return distinct.length > KEYS_NAMED ? `${listed} and ${count(distinct.length - KEYS_NAMED, "other")}` : listed;
}

/** Somebody may have published a proposal meanwhile. */
async function readParts(saved: bigint[], proposals: bigint[], signal: AbortSignal) {
  const answers = await Promise.all(proposals.map((id) => call("changesets/get", { id }, { signal, masked: true })));
  const sets = answers.flatMap(({ change_set }) => change_set ?? []);
  const revisions = [...saved, ...sets.filter(({ state }) => state === "PUBLISHED").map(({ revision }) => revision)];
  const pending = sets.filter(({ state }) => state === "OPEN" || state === "RELEASING").map(({ id }) => id);
  return { pending, changes: await readRevisions(revisions, signal) };
}

export function UndoDialog({ revisions: saved, proposals = [], part, onClose }: UndoProps) {
  const [isPartial, setPartial] = useState(false);
  const [typedReason, setReason] = useState<string>();
  // The base of an undo is what the user has seen.
  const parts = useFirst((signal) => readParts(saved, proposals, signal), []);
  const pending = parts.data?.pending ?? [];
  const { data: naming, error } = useNaming();
  const changes = { error: parts.error, data: parts.data?.changes };
  const plan = useFirst(async (signal) => changes.data && planUndo(changes.data, isPartial ? part : undefined, signal), [changes.data, isPartial]);
  const planned = useMemo(() => plan.data?.map(({ entry }): DraftEntry => ({ ...entry, isUndo: true })) ?? [], [plan.data]);
  const [edited, setEdited] = useState<{ planned: DraftEntry[]; entries: DraftEntry[] }>();
  const entries = edited?.planned === planned ? edited.entries : planned;
  const hasMore = !!part?.path || (changes.data?.length ?? 0) > 1;
  const titles = naming ? entries.map(({ key }) => nameOf(key, naming).title) : [];
  const subject = part && (isPartial || !hasMore) ? part.name : listOf(titles);
  const review = useReview({
    entries,
    isUndo: true,
    reason: typedReason ?? (subject ? `Undo the change of ${subject}` : "Undo a change"),
    setReason,
    replace: (entry) => setEdited({ planned, entries: entries.map((each) => (each.key === entry.key ? entry : each)) }),
    remove: (removed) => setEdited({ planned, entries: entries.filter((each) => !removed.includes(each)) }),
  });
  const reversals = plan.data?.filter(({ entry }) => entries.some(({ key }) => key === entry.key)) ?? [];
  async function undo() {
    // A discarded proposal cannot be reopened, so the write, which may be refused, comes first.
    await review.submit();
    for (const [at, id] of pending.entries()) {
      await call("changesets/discard", { id }).catch((error) => {
        throw new Error(`Check proposal ${pending.slice(at).join(" and ")}, which could not be discarded. The rest is done.\n${error.message}`);
      });
    }
  }
  return (
    <Dialog
      wide
      title="Undo this change?"
      action={review.proposed && !review.saved ? "Propose" : "Undo"}
      danger={reversals.some(({ replacesLater }) => replacesLater)}
      disabled={!review.isReady || !(naming || error)}
      onSubmit={undo}
      onClose={onClose}
    >
      {pending.length > 0 && <Notice>This also discards proposal {pending.join(" and ")}.</Notice>}
      <Cautions reversals={reversals} declared={naming?.declared} />
      {planned.map((entry) => entry.typed?.secrecy === "SECRET" && <Encryption key={entry.key} name={entry.key} edits={review.edits} declared={naming?.declared} />)}
      <Loaded load={changes.error ? { error: changes.error } : plan}>
        {() => (planned.length ? <ReviewFields review={review} /> : <Notice>There is nothing to undo: the earlier values are back already.</Notice>)}
      </Loaded>
      {part && hasMore && <Checkbox label={`Undo only ${part.name}`} checked={isPartial} onChange={setPartial} />}
    </Dialog>
  );
}

/** An earlier value that was not encrypted may be a secret all the same, so only the user can take the encryption back. */
function Encryption({ name, edits, declared }: { name: Bytes; edits: Edits; declared?: Environment[] }) {
  const entry = edits.entries.find(({ key }) => key === name);
  if (!entry?.typed) return null;
  const { typed } = entry;
  const label = labelOf(name, declared);
  return (
    <Notice>
      The earlier value of {label} was not encrypted. It returns encrypted, unless you choose otherwise. While it is, environments that do
      not encrypt this variable mask it too, and say “Not encrypted”.
      <Checkbox
        label={`${label} is no secret: store it unencrypted again`}
        checked={typed.secrecy === "PLAIN"}
        onChange={(isPlain) => edits.replace({ ...entry, typed: { ...typed, secrecy: isPlain ? "PLAIN" : "SECRET" } })}
      />
    </Notice>
  );
}

function Cautions({ reversals, declared }: { reversals: Reversal[]; declared?: Environment[] }) {
  const overtaken = reversals.filter(({ replacesLater }) => replacesLater).map(({ entry }) => labelOf(entry.key, declared));
  return (
    <>
      {overtaken.length > 0 && (
        <Notice tone="warn">
          Somebody has changed {listOf(overtaken)} again since then. Undoing also replaces that later change.
        </Notice>
      )}
      {reversals.slice(0, KEYS_NAMED).map(({ entry, revision }) => (
        <RestoredTemporary key={entry.key} name={entry.key} revision={revision - 1n} />
      ))}
    </>
  );
}
