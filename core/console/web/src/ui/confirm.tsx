import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog";
import { Button } from "./form";
import { toast } from "./toast";

interface ConfirmProps {
  /** The two parts of the question, such as "Delete" and "the user deploy". */
  verb: string;
  object: string;
  /** The message after a success. */
  done: string;
  /** Follows the text. It is mounted only while the dialog is open. */
  notice?: ComponentChildren;
  onConfirm: () => unknown;
  /** The consequences. */
  children: ComponentChildren;
}

/** A button that asks before it destroys something. */
export function Confirm({ verb, object, done, notice, onConfirm, children }: ConfirmProps) {
  const [asking, setAsking] = useState(false);
  async function submit() {
    await onConfirm();
    toast(done);
  }
  return (
    <>
      <Button small kind="danger" label={`${verb} ${object}`} onClick={() => setAsking(true)}>
        {verb}
      </Button>
      {asking && (
        <Dialog danger title={`${verb} ${object}?`} action={verb} onSubmit={submit} onClose={() => setAsking(false)}>
          <p>{children}</p>
          {notice}
        </Dialog>
      )}
    </>
  );
}
