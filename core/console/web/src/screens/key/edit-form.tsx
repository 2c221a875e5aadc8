// The frame of a flag's or a setting's editor. The draft's bar saves what is typed here.
import type { ComponentChildren } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { count } from "../../lib/format";
import { isReviewing, pauseInTyping, whileEditing } from "../../state/draft";
import { mayWrite } from "../../state/session";
import { Badge, Button, Card, Checkbox, Editor, ErrorNotice, Notice } from "../../ui";
import { type FieldProblem, stillInvalid, typingProblems } from "./problems";
import { indented, isJsonFormat } from "./text";
import type { EditSource, useEdit } from "./use-edit";

/** Making a value of a longer text would slow each keystroke, so that waits for a pause. */
const LONG_TEXT = 50_000;

export type EditFormProps = EditSource & { onHide?: () => void };

interface EditViewProps extends Pick<EditFormProps, "subject" | "onHide" | "onDone"> {
  editing: ReturnType<typeof useEdit>;
  error?: unknown;
  /** Takes the place of the text editor. */
  form?: (problems: FieldProblem[]) => ComponentChildren;
  viewSwitch?: ComponentChildren;
}

export const focusOn = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();

export function EditView({ subject: { key, stored, secret }, onHide, onDone, editing, error, form, viewSwitch }: EditViewProps) {
  const { edit, drafted, change, setPlain, check, isOvertaken, fitsSchemas } = editing;
  // The last problems stay until the next check ends, so that the form does not jump at each key.
  const checked = useRef<FieldProblem[] | undefined>(undefined);
  checked.current = drafted && !check.error ? (check.data ?? checked.current) : undefined;
  const problems = useMemo(() => {
    const others = checked.current?.filter(({ pointer }) => edit.invalid?.[pointer] === undefined) ?? [];
    return [...typingProblems(edit), ...others];
  }, [checked.current, edit.invalid]);
  const writable = mayWrite(key);
  const json = isJsonFormat(edit.format);
  const newest = useRef("");
  async function type(text: string) {
    newest.current = text;
    if (drafted && text.length > LONG_TEXT) await pauseInTyping();
    if (newest.current === text) change({ text, invalid: stillInvalid(edit, text) });
  }

  const tools = (
    <>
      {drafted && <Badge tone="warn">Not saved yet</Badge>}
      {fitsSchemas && <Badge tone="good">Fits the schema</Badge>}
      {secret && writable && <Badge tone="info">Encrypted before saving</Badge>}
      {form && problems.length > 0 && (
        <Button small kind="danger" icon="alert" onClick={() => focusOn('.document-form :is([aria-invalid="true"], [data-invalid])')}>
          Fix {count(problems.length, "error")} first
        </Button>
      )}
      {writable && !form && edit.format !== "hex" && <Checkbox label="Plain text" checked={!json} onChange={setPlain} />}
      {writable && !form && json && (
        <Button small onClick={() => change({ text: indented(edit.text) })}>
          Indent
        </Button>
      )}
      {onHide && !drafted && (
        <Button small onClick={onHide}>
          Hide
        </Button>
      )}
      {viewSwitch}
    </>
  );
  const review = (
    <Button small onClick={() => (isReviewing.value = true)}>
      Review both changes
    </Button>
  );
  let title = edit.format === "hex" ? "Binary, in hexadecimal" : "Text";
  if (json) title = form ? "Value" : "JSON";
  return (
    <>
      {isOvertaken && (
        <Notice tone="warn" actions={review}>
          {stored ? "Somebody else has changed this while you were editing." : "This was deleted, or has expired, while you were editing."}
        </Notice>
      )}
      <Card title={title} actions={tools}>
        {form?.(problems) ?? (
          <Editor label="Value" value={edit.text} plain={!json} onDone={edit.format === "text" ? onDone : undefined} revision={drafted?.baseRevision ?? stored?.mod_revision ?? 0n} problems={problems} onChange={writable ? (text) => whileEditing(type(text)) : undefined} />
        )}
        <ErrorNotice error={error || check.error} />
      </Card>
    </>
  );
}
