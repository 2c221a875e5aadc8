// Drafts the values that the keys with a prefix had at an earlier revision.
import { useState } from "preact/hooks";
import { call } from "../../api";
import { readChanges, versionsOf } from "../../api/history";
import { type Bytes, prefixRange, type Range, selectedRanges } from "../../lib/bytes";
import { count } from "../../lib/format";
import type { DraftEntry } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { navigate, parseInteger, prefixHref, route } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, Form, Loaded, Notice, Paged, PageHeader, TextField } from "../../ui";
import { DifferenceCard } from "../changes/difference";
import { TemporaryValues } from "../changes/scheduled";
import { draftAndReview } from "../draft/typed";
import { Breadcrumbs, lastName } from "./path";
import { Revisions } from "./revisions";

const RECENT_CHANGES = 200n;

export function Rollback({ prefix }: { prefix: Bytes }) {
  const revision = parseInteger(route.value.query.revision);
  const [typed, setTyped] = useState("");
  const request = { ...prefixRange(prefix), descending: true, keys_only: true, limit: RECENT_CHANGES };
  const recent = useLoad((signal) => readChanges(request, signal), [prefix], { live: (key) => key.startsWith(prefix) });
  const address = (revision: bigint | string) => prefixHref(prefix, { view: "rollback", revision });
  return (
    <>
      <PageHeader title={`Undo changes in ${lastName(prefix)}`} above={<Breadcrumbs name={prefix} />}>
        Gives all keys with this prefix their earlier values. You can undo that in the same way.
      </PageHeader>
      <div class="with-revisions">
        <Card flush title="Go back to">
          <Loaded load={recent}>
            {(changes) => <Revisions changes={changes} current={revision} href={address} />}
          </Loaded>
          <Form class="toolbar card-body other-revision" onSubmit={() => navigate(address(typed))}>
            <TextField required label="Another revision" pattern="[1-9][0-9]*" value={typed} onChange={setTyped} />
            <Button submit>Preview</Button>
          </Form>
        </Card>
        {revision ? (
          <Preview key={String(revision)} prefix={prefix} revision={revision} />
        ) : (
          <Card>
            <Empty icon="undo" title="Choose the last good revision">
              You will see every difference before anything changes.
            </Empty>
          </Card>
        )}
      </div>
    </>
  );
}

async function entriesAt(prefix: Bytes, revision: bigint, signal: AbortSignal): Promise<DraftEntry[]> {
  const preview = (range: Range) => call("history/rollback", { ...range, revision, dry_run: true }, { signal });
  const previews = await Promise.all(selectedRanges(prefix).map(preview));
  const changes = previews.flatMap((part) => part.changes);
  if (previews.some((part) => part.unlisted)) throw new Error("This undo is too large for a preview. Use cfgctl rollback.");
  return changes.map((change) => {
    const [before, after] = versionsOf(change);
    return { key: change.key, isUndo: true, value: after, base: before, baseRevision: before === undefined ? 0n : change.previous_revision };
  });
}

function Preview({ prefix, revision }: { prefix: Bytes; revision: bigint }) {
  const load = useLoad((signal) => entriesAt(prefix, revision, signal), [], { live: (key) => key.startsWith(prefix) });
  const undo = useAction(() => draftAndReview(load.data ?? [], `Undo the changes after revision ${revision}`));
  const start = mayWrite(prefix) && (
    <Button kind="primary" disabled={!!load.error} onClick={undo.run}>
      Undo later changes…
    </Button>
  );
  const card = ({ key, base, baseRevision, value }: DraftEntry) => (
    <DifferenceCard key={key} warnings={[]} difference={{ key, base, base_revision: baseRevision, proposed: value, conflict: false }} />
  );

  function differences(entries: DraftEntry[]) {
    if (!entries.length) return <Notice tone="good">All keys are as they were at revision {revision}.</Notice>;
    return (
      <>
        <Notice actions={start}>Going back to this point changes {count(entries.length, "key")}.</Notice>
        <TemporaryValues keys={prefixRange(prefix)} revision={revision} />
        <Paged items={entries}>{(shown) => shown.map(card)}</Paged>
      </>
    );
  }
  return (
    <div class="stack">
      <ErrorNotice error={undo.error} />
      <Loaded load={load}>{differences}</Loaded>
    </div>
  );
}
