import { type ComponentChildren, createContext } from "preact";
import { useContext, useMemo, useRef, useState } from "preact/hooks";
import type { Warning } from "../../api/check";
import { toBytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { type Edit, editOf } from "../../state/edits";
import { useSettled } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Badge, Button, Card, Checkbox, CommentField, Editor, ErrorNotice, Form, Notice } from "../../ui";
import { Changes, Conflict } from "./conflict";
import { type FieldProblem, hasInvalid, stillInvalid, typingProblems } from "./problems";
import type { Subject } from "./subject";
import { bytesOf, indented, isJsonFormat } from "./text";
import type { EditSource, useEdit } from "./use-edit";
import { WarningList } from "./warnings";

export type EditFormProps = EditSource & { onHide?: () => void };

interface EditViewProps extends Pick<EditFormProps, "subject" | "onHide"> {
  editing: ReturnType<typeof useEdit>;
  /** Keeps the edit from the store and from the draft. */
  refused?: boolean;
  /** Takes the place of the text editor. */
  form?: { title: string; render: (problems: FieldProblem[]) => ComponentChildren };
  viewSwitch?: ComponentChildren;
}

/** Set in an application's table, whose bar saves the draft. The function closes the editor. */
export const OnlyDraft = createContext<(() => void) | undefined>(undefined);

export const focusOn = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();

export function EditView({ subject, onHide, editing, refused, form, viewSwitch }: EditViewProps) {
  const { key, stored, rules, secret, frozenBy } = subject;
  const { edit, comment, change, setPlain, discard, finish, error, conflict, unsaved, pending, check, fitsSchemas } =
    editing;
  const [comparing, setComparing] = useState(false);
  // The last problems stay until the next check ends, so that the form does not jump at each key.
  const checked = useRef<FieldProblem[] | undefined>(undefined);
  checked.current = pending && !check.error ? (check.data ?? checked.current) : undefined;
  const problems = useMemo(() => {
    const others = checked.current?.filter(({ pointer }) => edit.invalid?.[pointer] === undefined) ?? [];
    return [...typingProblems(edit), ...others];
  }, [checked.current, edit.invalid]);
  const writable = mayWrite(key);
  // The bar stays in view, so a long list would cover the form on a phone.
  const isBesideSave = ({ kind }: Warning) => writable && pending && kind !== "values_over_time";
  const blocked = conflict || finish.busy || !!refused || hasInvalid(edit);
  const json = isJsonFormat(edit.format);
  const type = (text: string) => change({ text, invalid: stillInvalid(edit, text) });

  const onDrafted = useContext(OnlyDraft);
  async function submit() {
    await finish.run(onDrafted ? "draft" : "store");
    if (!editOf(key)) onDrafted?.();
  }

  const tools = (
    <>
      {unsaved && <Badge tone="warn">Unsaved</Badge>}
      {fitsSchemas && <Badge tone="good">Fits the schema</Badge>}
      {secret && writable && <Badge tone="info">Encrypted before saving</Badge>}
      {writable && !form && edit.format !== "hex" && (
        <Checkbox label="Plain text" checked={!json} onChange={setPlain} />
      )}
      {writable && !form && json && (
        <Button small onClick={() => change({ text: indented(edit.text) })}>
          Indent
        </Button>
      )}
      {writable && !secret && pending && (
        <Button small onClick={() => setComparing(!comparing)}>
          {comparing ? "Hide changes" : "Show changes"}
        </Button>
      )}
      {onHide && !unsaved && (
        <Button small onClick={onHide}>
          Hide
        </Button>
      )}
      {viewSwitch}
    </>
  );
  // In a long form, the reason why the buttons are disabled may be out of view.
  const obstacle = conflict ? (
    <Button small icon="alert" onClick={() => focusOn(".conflict button")}>
      Review the other change first
    </Button>
  ) : (
    problems.length > 0 && (
      <Button
        small
        kind="danger"
        icon="alert"
        onClick={() => focusOn('.document-form :is([aria-invalid="true"], [data-invalid])')}
      >
        Fix {count(problems.length, "error")} first
      </Button>
    )
  );
  return (
    <>
      <WarningList data={editing.warnings.data.filter((it) => !isBesideSave(it) && (writable || !["scheduled", "breaks_schedule"].includes(it.kind)))} />
      {conflict && <Conflict subject={subject} edit={edit} onChange={change} />}
      {!conflict && comparing && pending && !secret && !edit.secret && <OwnChanges subject={subject} edit={edit} />}
      <Card
        title={form?.title ?? (json ? "JSON" : edit.format === "hex" ? "Binary, in hexadecimal" : "Text")}
        actions={tools}
      >
        {form?.render(problems) ?? (
          <Editor
            label="Value"
            value={edit.text}
            plain={!json}
            revision={edit.baseRevision}
            problems={problems}
            onChange={writable && !finish.busy ? type : undefined}
          />
        )}
        {!conflict && !writable && <ErrorNotice error={error} />}
        {writable ? (
          <Form class={`toolbar save-bar ${pending || unsaved ? "pending" : ""}`} onSubmit={submit}>
            <div class="save-status">
              <WarningList data={editing.warnings.data.filter(isBesideSave)} error={editing.warnings.error} />
              {!conflict && <ErrorNotice error={error} />}
              {form && obstacle}
            </div>
            {!onDrafted && (
              <CommentField
                proposal={rules.length > 0}
                value={comment.value}
                onChange={(text) => {
                  comment.value = text;
                }}
              />
            )}
            <div class="row">
              <Button
                submit
                kind={onDrafted ? undefined : "primary"}
                disabled={!pending || blocked || !!frozenBy || !!check.data?.length}
                waiting={!onDrafted && editing.warnings.isOutdated}
              >
                {onDrafted ? "Add to draft" : rules.length ? "Propose" : "Save"}
              </Button>
              {/* A publication would drop the lease. */}
              {!onDrafted && !stored?.lease && (
                <Button disabled={!unsaved || blocked} onClick={() => finish.run("draft")}>
                  Add to draft
                </Button>
              )}
              <Button kind="quiet" disabled={!unsaved} onClick={discard}>
                Discard
              </Button>
            </div>
          </Form>
        ) : (
          unsaved && (
            <Notice
              tone="warn"
              actions={
                <Button small onClick={discard}>
                  Discard
                </Button>
              }
            >
              You may no longer write this key.
            </Notice>
          )
        )}
      </Card>
    </>
  );
}

function OwnChanges({ subject: { key, stored }, edit }: { subject: Subject; edit: Edit }) {
  const settled = useSettled(edit, 250);
  const after = bytesOf(settled) ?? toBytes(settled.text);
  return <Changes title="From the stored value to yours" name={key} before={stored?.value} after={after} />;
}
