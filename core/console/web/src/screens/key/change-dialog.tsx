import { useState } from "preact/hooks";
import type { Change } from "../../api";
import { toStored } from "../../api/keyring";
import { showKey } from "../../lib/bytes";
import { addToDraft } from "../../state/draft";
import { useLoad } from "../../state/load";
import { Button, CommentField, Dialog, Loaded, toast } from "../../ui";
import { FieldChanges } from "./form/changes";
import { FrozenNotice } from "./frozen";
import type { Subject } from "./subject";
import { WriteWarnings } from "./warnings";

interface ChangeDialogProps {
  subject: Subject;
  /** The change whose value is to be restored. Without one, the key is deleted. */
  restore?: Change;
  onClose: () => void;
}

export function ChangeDialog({ subject, restore, onClose }: ChangeDialogProps) {
  const { key, secret, rules, frozenBy } = subject;
  // The base is what the user saw when the dialog opened, so a later change is never overwritten.
  const [seen] = useState(subject.stored);
  const [comment, setComment] = useState(restore ? `Undo the changes after revision ${restore.revision}` : "");
  const prepare = async () => ({
    key,
    value: restore && (await toStored(key, restore.value, secret)),
    base: seen?.value,
    baseRevision: seen?.mod_revision ?? 0n,
  });
  const load = useLoad(prepare, [], { live: false });
  const entry = load.data;
  function keep() {
    if (entry) addToDraft(entry);
    toast("Added to the draft");
    onClose();
  }
  return (
    <Dialog
      wide
      danger={!restore}
      title={restore ? "Undo the changes after this version?" : `Delete ${showKey(key)}?`}
      action={rules.length ? "Propose" : restore ? "Undo" : "Delete"}
      disabled={!entry || !!frozenBy}
      extra={entry && !seen?.lease && <Button onClick={keep}>Add to draft</Button>}
      onSubmit={() => entry && subject.submit(entry, comment)}
      onClose={onClose}
    >
      <p>{rules.length ? "The key is protected, so this becomes a proposal." : "Programs see the change at once."}</p>
      {frozenBy !== undefined && <FrozenNotice id={frozenBy} />}
      <CommentField proposal={rules.length > 0} value={comment} onChange={setComment} />
      <Loaded load={load}>
        {({ base, value }) => (
          <WriteWarnings write={{ key, value, expires: !rules.length }}>
            <FieldChanges name={key} before={base} after={value} />
          </WriteWarnings>
        )}
      </Loaded>
    </Dialog>
  );
}
