// The bar below an application's table, which reviews the draft, and saves or proposes it.
import { useLayoutEffect, useState } from "preact/hooks";
import type { Environment, ProtectionRule } from "../../api";
import { type Bytes, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { discardDraft, draft } from "../../state/draft";
import { editedKeys } from "../../state/edits";
import { useAction } from "../../state/load";
import { Button, Confirm, Dialog, EnvironmentBadge, ErrorNotice, Notice } from "../../ui";
import { environmentPrefix, lastName, titleOf } from "../applications/environments";
import { covering } from "../keys/protection";
import { type Group, isBlocked, planEdits } from "./plan";
import { ProposeAll, ReviewFields } from "./review";
import { actionOf, draftEdits, forgetOutcomes, sendAll, useReview } from "./use-review";

const PATIENCE_MS = 120_000;

interface BarProps {
  application: Bytes;
  declared: Environment[];
  rules: ProtectionRule[];
  /** Ends the edit in the table. */
  onLeave: () => void;
}

export const DraftBar = (props: BarProps) => (draft.value.length ? <Bar {...props} /> : null);

export function DiscardDraft({ onDiscard }: { onDiscard?: () => void }) {
  function discard() {
    onDiscard?.();
    discardDraft();
  }
  return (
    <Confirm verb="Discard" object="the draft" done="The draft is discarded." onConfirm={discard}>
      You lose {count(draft.value.length, "change")}. The stored values stay as they are.
    </Confirm>
  );
}

function deservesLook(group: Group): boolean {
  const decrypts = group.items.some(({ before, after }) => before?.secret && after && !after.secret);
  // An empty variable outranks the application's .env, and may be left over from erased typing.
  const empties = group.items.some(({ entry }) => entry.typed?.text === "");
  return group.isProtected || isBlocked(group) || decrypts || empties || group.items.some(({ warnings }) => warnings.length);
}

function Bar({ application, declared, rules, onLeave }: BarProps) {
  const [isReviewing, setReviewing] = useState(false);
  const keys = draft.value.map(({ key }) => key);
  const prefixes = new Set(keys.flatMap((key) => environmentPrefix(key, declared) ?? []));
  const isProtected = keys.some((key) => covering(rules, key).length);
  // The table does not show what the draft has for other applications.
  const needsReview = isProtected || keys.some((key) => !key.startsWith(application));
  const unfinished = editedKeys().filter((key) => key.startsWith(application));
  function review() {
    onLeave();
    setReviewing(true);
  }
  const save = useAction(async () => {
    onLeave();
    const edits = draftEdits();
    const groups = await planEdits(edits.entries, AbortSignal.timeout(PATIENCE_MS));
    if (groups.some(deservesLook)) setReviewing(true);
    else await sendAll(groups, edits);
  });
  useLayoutEffect(() => {
    forgetOutcomes();
    function reviewOnShortcut(event: KeyboardEvent) {
      if (event.key !== "s" || !(event.ctrlKey || event.metaKey) || document.querySelector("dialog")) return;
      event.preventDefault();
      review();
    }
    addEventListener("keydown", reviewOnShortcut);
    return () => removeEventListener("keydown", reviewOnShortcut);
  }, []);
  return (
    <section class="bottom-bar draft-bar" aria-label="Draft">
      <ErrorNotice error={save.error} />
      <Unfinished keys={unfinished} />
      <div class="row bottom-bar-text" role="status">
        <strong>{count(keys.length, "unsaved change")}</strong>
        {[...prefixes].map((prefix) => (
          <EnvironmentBadge
            key={prefix}
            name={prefix.startsWith(application) ? lastName(prefix) : titleOf(prefix)}
            isProtected={covering(rules, prefix).length > 0}
          />
        ))}
      </div>
      <div class="row">
        <DiscardDraft onDiscard={onLeave} />
        <Button kind={needsReview ? "primary" : undefined} disabled={save.busy} onClick={review}>
          {isProtected ? "Review and propose" : "Review"}
        </Button>
        {!needsReview && (
          <Button kind="primary" disabled={unfinished.length > 0} waiting={save.busy} onClick={save.run}>
            Save
          </Button>
        )}
      </div>
      {isReviewing && <ReviewDialog unfinished={unfinished} onClose={() => setReviewing(false)} />}
    </section>
  );
}

function Unfinished({ keys }: { keys: Bytes[] }) {
  if (!keys.length) return null;
  return <Notice tone="warn">Your edit of {keys.map(showKey).join(", ")} is not in the draft yet. Add it, or discard it.</Notice>;
}

function ReviewDialog({ unfinished, onClose }: { unfinished: Bytes[]; onClose: () => void }) {
  const review = useReview(draftEdits());
  return (
    <Dialog
      wide
      title="Review your draft"
      action={actionOf(review)}
      disabled={!review.isReady}
      extra={<ProposeAll review={review} />}
      onSubmit={review.submit}
      onClose={onClose}
    >
      <Unfinished keys={unfinished} />
      <ReviewFields review={review} />
    </Dialog>
  );
}
