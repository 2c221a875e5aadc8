import { useState } from "preact/hooks";
import { openSealed } from "../../api/keyring";
import type { Bytes } from "../../lib/bytes";
import { isManaged, isSealed } from "../../lib/values";
import { draft, removeFromDraft } from "../../state/draft";
import { editOf } from "../../state/edits";
import { useAction } from "../../state/load";
import { href } from "../../state/router";
import { info, mayWrite } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, Notice } from "../../ui";
import type { EditFormProps } from "./edit-form";
import { KeyEditor } from "./key-editor";
import type { Subject } from "./subject";

const keyForm = (props: EditFormProps) => <KeyEditor {...props} />;

/** Decides which value the editor starts from, and keeps a sealed one closed until the user asks for it. */
export function ValueTab({ subject, form = keyForm }: { subject: Subject; form?: typeof keyForm }) {
  const { key, stored, secret } = subject;
  const drafted = draft.value.find((entry) => entry.key === key);
  const source = drafted?.value ?? stored?.value;
  const [opened, setOpened] = useState<{ sealed: Bytes; plain: Bytes }>();
  const reveal = useAction(async (sealed: Bytes) => setOpened({ sealed, plain: await openSealed(key, sealed) }));
  const plain = opened?.sealed === source ? opened?.plain : undefined;
  const hasKeyring = info.value?.keyring;

  function content() {
    const editing = editOf(key) !== undefined;
    if (!editing && !stored && !mayWrite(key)) {
      return (
        <Card>
          <Empty icon="key" title="No value">
            If the key was deleted, its history says when and by whom.
          </Empty>
        </Card>
      );
    }
    if (!editing && isManaged(source)) {
      return (
        <Card>
          <Empty icon="lock" title="This value is encrypted">
            It is a secret of an environment. To change it, run cfgctl env set.
          </Empty>
        </Card>
      );
    }
    if (!editing && (isSealed(source) ? plain === undefined : secret && !hasKeyring)) {
      const button = hasKeyring && source && <Button onClick={() => reveal.run(source)}>Reveal</Button>;
      return (
        <Card>
          <Empty
            icon="lock"
            title={isSealed(source) ? "This value is encrypted" : "This key takes only encrypted values"}
            actions={button}
          >
            {hasKeyring
              ? "cfgctl decrypts this value on your computer. The store never sees its plain text."
              : "This console has no keyring. To read or change the value, run cfgctl ui --keyring FILE."}
          </Empty>
          <ErrorNotice error={reveal.error} />
        </Card>
      );
    }
    return form({
      subject: { ...subject, secret: secret || isSealed(source) },
      start: plain ?? source,
      draftRevision: drafted?.value === undefined ? undefined : drafted.baseRevision,
      onHide: plain === undefined ? undefined : () => setOpened(undefined),
    });
  }
  return (
    <>
      {drafted && (
        <Notice
          actions={
            <Button small onClick={() => removeFromDraft(key)}>
              Remove from draft
            </Button>
          }
        >
          {drafted.value === undefined ? "Your draft deletes this key. " : "This is the value in your draft. "}
          <a href={href("changes", { view: "draft" })}>Review the draft</a>
        </Notice>
      )}
      {!!stored?.lease && <Notice>This key expires with its TTL or lease. Saving does not change when.</Notice>}
      {content()}
    </>
  );
}
