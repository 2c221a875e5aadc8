// The review of the draft as a page, for the screens that have no bar.
import { draft } from "../../state/draft";
import { useAction } from "../../state/load";
import { href } from "../../state/router";
import { Button, Card, Empty, ErrorNotice, Form, PageHeader } from "../../ui";
import { DiscardDraft } from "./bar";
import { ProposeAll, ReviewFields } from "./review";
import { actionOf, draftEdits, useReview } from "./use-review";

export function DraftPage() {
  const hasEdits = draft.value.length > 0;
  return (
    <>
      <PageHeader title="Your draft" actions={hasEdits && <DiscardDraft />}>
        It exists only in this tab until you save or propose it.
      </PageHeader>
      {hasEdits ? (
        <DraftForm />
      ) : (
        <Card>
          <Empty icon="edit" title="Your draft is empty">
            Change values in one of your <a href={href("overview")}>applications</a>, and then save or propose them together.
          </Empty>
        </Card>
      )}
    </>
  );
}

function DraftForm() {
  const review = useReview(draftEdits());
  const { run, busy, error } = useAction(review.submit);
  return (
    <Form onSubmit={run}>
      <ReviewFields review={review} />
      <div class="stack sticky-actions">
        <ErrorNotice error={error} />
        <div class="row end">
          <ProposeAll review={review} />
          <Button submit kind="primary" disabled={busy || !review.isReady}>
            {actionOf(review)}
          </Button>
        </div>
      </div>
    </Form>
  );
}
