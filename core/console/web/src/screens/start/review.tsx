import { useRef, useState } from "preact/hooks";
import { toBytes } from "../../lib/bytes";
import { checkedComment } from "../../lib/comment";
import { count } from "../../lib/format";
import { visible } from "../../lib/values";
import { inOwnWords } from "../../lib/words";
import { useAction, useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { Badge, Button, Card, Empty, EnvironmentBadge, ErrorNotice, Form, Insist, Masked, Notice, Switch, TextField, toast, withCode } from "../../ui";
import { covering, loadProtection } from "../keys/protection";
import { type Encryption, type Imported, type ImportForm, type Outcome, runImport } from "./import";

const KEPT: Partial<Record<Imported["kind"], string>> = {
  KEPT_EDIT: "Not imported: it was edited here",
  KEPT_VALUE: "Not imported: the file has only a default",
  KEPT_OUT: "Left out, as in an earlier import",
  KEPT_SECRET: "Not imported: you may not compare secrets",
};

/** Secrets come first, then the texts that could be one, and last what stays as it is. */
function rank({ secret, value }: Imported): number {
  if (!value) return 3;
  if (secret) return 0;
  return /^(true|false|null|\d{0,5})$/.test(value.template ?? "") ? 2 : 1;
}

interface ReviewProps {
  form: ImportForm;
  /** The dry run without the user's choices. */
  first: Outcome;
  encryption: Encryption;
  onChoose: (encryption: Encryption) => void;
  onBack: () => void;
}

export function ReviewStep({ form, first, encryption, onChoose, onBack }: ReviewProps) {
  const [comment, setComment] = useState("");
  const hasFailed = useRef(false);
  // A choice can also encrypt the variables that contain that one. The last result stays until the next arrives.
  const preview = useLoad(async () => (encryption.size || hasFailed.current ? runImport(form, encryption) : first), [encryption], { live: false });
  const shown = useRef(first);
  shown.current = preview.data ?? shown.current;
  const { environment, is_new, warnings, needs_confirmation, revisions } = shown.current;
  const variables = shown.current.variables.map((each) =>
    each.kind in KEPT ? each : { ...each, secret: encryption.get(each.name) ?? each.secret },
  );
  // The order is that of the first result, so that a row does not jump when it is switched.
  const ranks = new Map(first.variables.map((each) => [each.name, rank(each)]));
  variables.sort((a, b) => (ranks.get(a.name) ?? 0) - (ranks.get(b.name) ?? 0));
  const skipped = variables.filter(({ kind }) => kind === "KEPT_SECRET").map(({ name }) => name);
  const written = variables.filter(({ value }) => value);
  const hasDescriptions = variables.some(({ description }) => description);
  const replaced = written.filter(({ kind }) => kind !== "ADDED").map(({ name }) => name);
  const exposed = first.variables.filter(({ name, secret }) => secret && encryption.get(name) === false);
  const rules = useLoad(loadProtection, [], { live: false });
  const proposes = written.some(({ name }) => covering(rules.data ?? [], toBytes(`/${environment}/env/${name}`)).length);
  const { run, busy, error } = useAction(async () => {
    const done = await runImport(form, encryption, { comment: checkedComment(comment), proposes, revisions }).catch((failure) => {
      hasFailed.current = true;
      throw failure;
    });
    if (done.change_set) return navigate(href("changes", { id: done.change_set }));
    const imported = done.variables.filter(({ value }) => value).length;
    toast(done.variables.length ? `Imported ${!imported && hasDescriptions ? "the descriptions" : count(imported, "variable")}` : `Created ${environment}`);
    navigate(is_new && imported ? href("start", { link: environment }) : href("application", { prefix: `/${environment}/` }));
  });
  let action = is_new ? "Create an empty environment" : "Nothing to change";
  if (hasDescriptions) action = "Import the descriptions";
  if (written.length) action = `${proposes ? "Propose" : "Import"} ${count(written.length, "variable")}`;
  return (
    <Form onSubmit={run}>
      {!is_new && <Notice>{environment} exists already. Its applications get these changes {proposes ? "after a review" : "at once"}.</Notice>}
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          Warning: {withCode(visible(inOwnWords(warning)))}
        </Notice>
      ))}
      {!form.file && replaced.length > 0 && (
        <Notice tone="warn">These lines replace {replaced.join(", ")}, even if the stored values are newer. To keep the edits made here, go back and choose the file instead.</Notice>
      )}
      {skipped.length > 0 && (
        <Notice tone="warn">This import does not change {skipped.join(", ")}. If the file has new secrets, go back and paste only their lines.</Notice>
      )}
      {hasDescriptions && (
        <Notice tone="warn">Everybody who may read {environment} will see the descriptions below. Check them for old passwords. Those that were edited here stay.</Notice>
      )}
      <Card
        flush
        title={`${count(variables.length, "variable")}, ${variables.filter(({ secret }) => secret).length} encrypted`}
        actions={<EnvironmentBadge name={environment} isProtected={proposes} />}
      >
        {variables.length ? (
          <p class="card-body muted">Encrypt every password and key. Your application still reads them, but people need permission.</p>
        ) : (
          <Empty title="There are no variables to import">Go back to add a file, or add variables one by one later.</Empty>
        )}
        <ul class="start-variables" aria-label="Variables">
          {variables.map((each) => (
            <Row key={each.name} {...each} showsKind={!is_new} onChange={(on) => onChoose(new Map(encryption).set(each.name, on))} />
          ))}
        </ul>
      </Card>
      {exposed.length > 0 && (
        <Notice tone="warn">
          Everybody who may read {environment} will see {exposed.map(({ name }) => name).join(", ")}, also in the history.
        </Notice>
      )}
      {(proposes || !is_new) && <TextField label="Reason" required={proposes} placeholder="For reviewers and the history" value={comment} onChange={setComment} />}
      <Insist reasons={needs_confirmation ? warnings : []} />
      <ErrorNotice error={error ?? preview.error ?? rules.error} />
      <div class="row end sticky-actions">
        <Button onClick={onBack}>Back</Button>
        <Button submit kind="primary" waiting={busy} disabled={!preview.data || !rules.data || (!is_new && !written.length && !hasDescriptions)}>
          {action}
        </Button>
      </div>
    </Form>
  );
}

function Row({ name, kind, secret, value, description, showsKind, onChange }: Imported & { showsKind: boolean; onChange: (secret: boolean) => void }) {
  const text = secret ? undefined : (value?.literal ?? value?.template);
  const remark = value ? value.empty && "Empty" : (KEPT[kind] ?? "Unchanged");
  return (
    <li>
      <div>
        <strong class="mono">{name}</strong>{" "}
        {showsKind && value && <Badge tone={kind === "ADDED" ? "good" : "warn"}>{kind === "ADDED" ? "New" : "Changed"}</Badge>}
        {description && <small>{visible(description)}</small>}
      </div>
      <div>{remark ? <span class="muted">{remark}</span> : text ? <span class="mono">{visible(text)}</span> : <Masked />}</div>
      <Switch aria-label={`Encrypt ${name}`} checked={secret} disabled={kind in KEPT} onChange={onChange}>
        {secret ? "Encrypted" : "Plain"}
      </Switch>
    </li>
  );
}
