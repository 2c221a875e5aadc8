import { useState } from "preact/hooks";
import { checkAll } from "../../api/check";
import { readChanges } from "../../api/history";
import { type Bytes, prefixRange } from "../../lib/bytes";
import { count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { href, navigate, parseInteger, prefixHref, route } from "../../state/router";
import { mayWrite } from "../../state/session";
import {
  Badge,
  Button,
  Card,
  Checkbox,
  CommentField,
  Dialog,
  Empty,
  Form,
  KeyLink,
  Loaded,
  Notice,
  Paged,
  PageHeader,
  TextField,
  toast,
} from "../../ui";
import { TemporaryValues } from "../changes/scheduled";
import { FieldChanges } from "../key/form/changes";
import { WarningList, WriteWarnings } from "../key/warnings";
import { Breadcrumbs, lastName } from "./path";
import { Revisions } from "./revisions";
import { type Plan, planRollback, proposeRollback, rollBack, versionsOf } from "./rollback-plan";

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
        Gives all keys with this prefix their earlier values at once. You can undo that in the same way.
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

function Preview({ prefix, revision }: { prefix: Bytes; revision: bigint }) {
  const load = useLoad((signal) => planRollback(prefix, revision, signal), [], {
    live: (key) => key.startsWith(prefix),
  });
  // The dialog keeps the plan that the user has seen.
  const [chosen, setChosen] = useState<Plan>();

  function differences(plan: Plan) {
    const { changes } = plan.preview;
    const [secret] = plan.unsealed;
    if (!changes.length) return <Notice tone="good">All keys are as they were at revision {revision}.</Notice>;
    const together = new Map(changes.map((change) => [change.key, versionsOf(change).after]));
    const start = mayWrite(prefix) && (
      <Button kind="primary" disabled={!!load.error || secret !== undefined} onClick={() => setChosen(plan)}>
        Undo…
      </Button>
    );
    return (
      <>
        <Notice actions={start}>
          Going back to this point changes {count(changes.length, "key")}.
        </Notice>
        <TemporaryValues keys={prefixRange(prefix)} revision={revision} />
        {secret !== undefined && (
          <Notice tone="bad">
            This would replace {count(plan.unsealed.length, "encrypted value")} with plain text
            {plan.unsealed.length > 1 ? ", such as " : ": "}
            <KeyLink name={secret} />. Choose a later revision or a longer prefix, or restore each key in its history.
            With a keyring, the console encrypts the restored value.
          </Notice>
        )}
        <Paged items={changes}>
          {(shown) =>
            shown.map((change) => (
              <Card
                flush
                key={change.key}
                title={<KeyLink name={change.key} />}
                actions={change.kind === "DELETE" && <Badge tone="bad">Will be deleted</Badge>}
              >
                <WriteWarnings write={{ key: change.key, value: together.get(change.key) }} together={together}>
                  <FieldChanges name={change.key} {...versionsOf(change)} />
                </WriteWarnings>
              </Card>
            ))
          }
        </Paged>
      </>
    );
  }
  return (
    <div class="stack">
      <Loaded load={load}>{differences}</Loaded>
      {chosen && <Confirmation plan={chosen} onClose={() => setChosen(undefined)} />}
    </div>
  );
}

function Confirmation({ plan, onClose }: { plan: Plan; onClose: () => void }) {
  const [comment, setComment] = useState(`Undo the changes after revision ${plan.request.revision}`);
  const [accepted, setAccepted] = useState(false);
  // The preview shows only its first keys.
  const writes = plan.preview.changes.map((change) => ({ key: change.key, value: versionsOf(change).after }));
  const warnings = useLoad((signal) => checkAll(writes, signal), [], { live: false });
  const risky = !!warnings.data?.some(({ kind }) => kind === "dropped_lease");
  async function submit() {
    if (plan.proposal) navigate(href("changes", { id: await proposeRollback(plan, comment) }));
    else toast(`Undone in revision ${await rollBack(plan, comment)}`);
  }
  return (
    <Dialog
      title={`Undo the changes of ${count(plan.preview.changes.length, "key")}?`}
      action={plan.proposal ? "Propose" : "Undo"}
      disabled={!(warnings.data || warnings.error) || (risky && !accepted)}
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        {plan.proposal
          ? "Protected keys would change, so this becomes a proposal."
          : "Programs see the change at once."}
      </p>
      <WarningList {...warnings} />
      {risky && <Checkbox label="Undo anyway" checked={accepted} onChange={setAccepted} />}
      <CommentField proposal={plan.proposal} value={comment} onChange={setComment} />
    </Dialog>
  );
}
