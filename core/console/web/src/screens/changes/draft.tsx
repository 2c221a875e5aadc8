import { Code, hasCode } from "../../api";
import { count } from "../../lib/format";
import { type DraftEntry, draft, propose } from "../../state/draft";
import { useAction } from "../../state/load";
import { href, navigate } from "../../state/router";
import { storedSignal } from "../../state/stored";
import {
  Button,
  Card,
  Confirm,
  Empty,
  ErrorNotice,
  Field,
  Form,
  Loaded,
  Notice,
  Paged,
  PageHeader,
  toast,
} from "../../ui";
import { EntryCard, isOutdated, mayPropose, sealEntry, useCurrent } from "./draft-entry";

export const description = storedSignal<string>("draft-description", "");

function clear() {
  draft.value = [];
  description.value = "";
}

export function DraftPage() {
  const entries = draft.value;
  const discard = entries.length > 0 && (
    <Confirm verb="Discard" object="the draft" done="The draft is discarded." onConfirm={clear}>
      You lose {count(entries.length, "change")} and the description.
    </Confirm>
  );
  return (
    <>
      <PageHeader
        title="Your draft"
        above={
          <div>
            <a href={href("changes")}>All change sets</a>
          </div>
        }
        actions={discard}
      >
        It exists only in this tab until you propose it.
      </PageHeader>
      {entries.length ? (
        <Proposal entries={entries} />
      ) : (
        <Card>
          <Empty
            icon="edit"
            title="Your draft is empty"
            actions={
              <a class="button primary" href={href("keys")}>
                Browse the keys
              </a>
            }
          >
            Edit or delete a key, and add that change to the draft. Then propose all changes together here.
          </Empty>
        </Card>
      )}
    </>
  );
}

function Proposal({ entries }: { entries: DraftEntry[] }) {
  const load = useCurrent(entries);
  const blocks = (entry: DraftEntry) =>
    !mayPropose(entry) || (!!load.data && isOutdated(entry, load.data.get(entry.key)));
  const blocking = entries.filter(blocks);
  const submit = useAction(async () => {
    const sealed: DraftEntry[] = [];
    for (const entry of entries) sealed.push(await sealEntry(entry));
    const id = await propose(sealed, description.value.trim());
    // The user may have added changes during a slow call.
    const proposed = new Set(entries);
    draft.value = draft.value.filter((entry) => !proposed.has(entry));
    description.value = "";
    navigate(href("changes", { id }));
    toast(`Change set ${id} is proposed.`);
  });
  return (
    <>
      <Card>
        <Form onSubmit={submit.run}>
          <Field label="Description" hint="Tell the reviewers what changes and why. The first line is the title.">
            <textarea
              required
              rows={3}
              value={description.value}
              onInput={(event) => {
                description.value = event.currentTarget.value;
              }}
            />
          </Field>
          {blocking.length > 0 && (
            <Notice tone="warn">
              {count(blocking.length, "key below needs", "keys below need")} your decision first.
            </Notice>
          )}
          <ErrorNotice error={submit.error} />
          {[Code.Unavailable, Code.DeadlineExceeded].some((code) => hasCode(submit.error, code)) && (
            <Notice tone="warn">
              The proposal may exist nevertheless. Look at the <a href={href("changes")}>open change sets</a> before you
              try again.
            </Notice>
          )}
          <div class="row end">
            <Button submit kind="primary" disabled={submit.busy || blocking.length > 0}>
              Propose {count(entries.length, "change")}
            </Button>
          </div>
        </Form>
      </Card>
      <Loaded load={load}>
        {(current) => (
          <Paged items={[...blocking, ...entries.filter((entry) => !blocks(entry))]}>
            {(shown) =>
              shown.map((entry) => <EntryCard key={entry.key} entry={entry} current={current.get(entry.key)} />)
            }
          </Paged>
        )}
      </Loaded>
    </>
  );
}
