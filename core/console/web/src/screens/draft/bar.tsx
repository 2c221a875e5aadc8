// The bar at the bottom of every screen, which reviews the draft, and saves or proposes it.
import { useLayoutEffect } from "preact/hooks";
import { type Bytes, parseKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { discardDraft, draft, finishEdits, isReviewing } from "../../state/draft";
import { useAction } from "../../state/load";
import { route } from "../../state/router";
import { Button, Confirm, Dialog, EnvironmentBadge, ErrorNotice } from "../../ui";
import { environmentPrefix, lastName, titleOf } from "../applications/environments";
import { openEditor, shownApplication } from "../applications/focus";
import { useNaming } from "../changes/key-title";
import { covering } from "../keys/protection";
import { type Group, isBlocked, planEdits } from "./plan";
import { ProposeAll, ReviewFields } from "./review";
import { actionOf, draftEdits, forgetOutcomes, sendAll, useReview } from "./use-review";

const PATIENCE_MS = 120_000;

export const DraftBar = () => (draft.value.length ? <Bar /> : null);

function deservesLook(group: Group): boolean {
  const decrypts = group.items.some(({ before, after }) => before?.secret && after && !after.secret);
  // An empty variable outranks the application's .env, and may be left over from erased typing.
  const empties = group.items.some(({ entry }) => entry.typed?.text === "");
  return group.isProtected || isBlocked(group) || decrypts || empties || group.items.some(({ warnings }) => warnings.length);
}

/** Whether the present screen shows the drafted value of a key. */
function isOnScreen(key: Bytes): boolean {
  const { screen, query } = route.value;
  if (screen === "key") return !query.tab && key === parseKey(query.key ?? "");
  return shownApplication.value !== undefined && key.startsWith(shownApplication.value);
}

function Bar() {
  const { declared = [], rules = [] } = useNaming().data ?? {};
  const keys = draft.value.map(({ key }) => key);
  const prefixes = new Set(keys.flatMap((key) => environmentPrefix(key, declared) ?? []));
  const isProtected = keys.some((key) => covering(rules, key).length);
  const needsReview = isProtected || !keys.every(isOnScreen);
  function review() {
    openEditor();
    isReviewing.value = true;
  }
  function discard() {
    openEditor();
    discardDraft();
  }
  const save = useAction(async () => {
    await finishEdits();
    openEditor();
    const edits = draftEdits();
    const groups = await planEdits(edits.entries, AbortSignal.timeout(PATIENCE_MS));
    if (groups.some(deservesLook)) review();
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
      <div class="row bottom-bar-text" role="status">
        <strong>{count(keys.length, "unsaved change")}</strong>
        {[...prefixes].map((prefix) => (
          <EnvironmentBadge
            key={prefix}
            name={shownApplication.value !== undefined && isOnScreen(prefix) ? lastName(prefix) : titleOf(prefix)}
            isProtected={covering(rules, prefix).length > 0}
          />
        ))}
      </div>
      <div class="row">
        <Confirm verb="Discard" object="the draft" done="The draft is discarded." onConfirm={discard}>
          You lose {count(keys.length, "change")}. The stored values stay as they are.
        </Confirm>
        <Button kind={needsReview ? "primary" : undefined} disabled={save.busy} onClick={review}>
          {isProtected ? "Review and propose" : "Review"}
        </Button>
        {!needsReview && (
          <Button kind="primary" waiting={save.busy} onClick={save.run}>
            Save
          </Button>
        )}
      </div>
      {isReviewing.value && <ReviewDialog />}
    </section>
  );
}

function ReviewDialog() {
  const review = useReview(draftEdits());
  return (
    <Dialog
      wide
      title="Review your draft"
      action={actionOf(review)}
      disabled={!review.isReady}
      extra={<ProposeAll review={review} />}
      onSubmit={review.submit}
      onClose={() => (isReviewing.value = false)}
    >
      <ReviewFields review={review} />
    </Dialog>
  );
}
