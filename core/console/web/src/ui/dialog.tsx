import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { useAction } from "../state/load";
import { loggedIn } from "../state/session";
import { Button, Form } from "./form";
import { ErrorNotice } from "./states";

interface DialogProps {
  title: string;
  /** The label of the button that submits. Without one, the dialog only informs. */
  action?: string;
  /** The dialog closes if this succeeds, and shows the error otherwise. */
  onSubmit?: () => unknown;
  onClose: () => void;
  danger?: boolean;
  disabled?: boolean;
  wide?: boolean;
  /** Further buttons. */
  extra?: ComponentChildren;
  children: ComponentChildren;
}

/** A modal form, which is open as long as it is rendered. It gives way to a new login, and keeps its content. */
export function Dialog({ title, action, onSubmit, onClose, danger, disabled, wide, extra, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const id = useId();
  const shown = loggedIn.value;
  const submit = useAction(async () => {
    await onSubmit?.();
    onClose();
  });
  useLayoutEffect(() => {
    const dialog = element.current;
    if (shown) dialog?.showModal();
    // Enter must not follow a link out of the dialog. A phone's keyboard would cover what is to be read first.
    if (dialog?.querySelector("a:focus") && !matchMedia("(pointer: coarse)").matches) dialog.querySelector("input")?.focus({ preventScroll: true });
    // A suggested text is continued at its end.
    const input = dialog?.querySelector<HTMLInputElement>("input:focus");
    if (input?.type === "text") input.setSelectionRange(input.value.length, input.value.length);
    return () => dialog?.close();
  }, [shown]);
  // A running write cannot be cancelled, so the dialog stays to show its outcome. A browser lets a second Escape
  // close it anyway.
  const cancel = (event: Event) => (submit.busy ? event.preventDefault() : onClose());
  const reopen = () =>
    loggedIn.value && element.current?.isConnected && !element.current.open && element.current.showModal();
  return (
    <dialog
      ref={element}
      class={wide ? "dialog wide" : "dialog"}
      aria-labelledby={id}
      onCancel={cancel}
      onClose={() => (submit.busy || submit.error) && reopen()}
    >
      <Form onSubmit={submit.run}>
        <h2 id={id}>{title}</h2>
        {children}
        <div class="stack dialog-footer">
          <ErrorNotice error={submit.error} />
          <div class="row end">
            <Button disabled={submit.busy} onClick={onClose}>
              {action ? "Cancel" : "Close"}
            </Button>
            {!submit.busy && extra}
            {action && (
              <Button submit kind={danger ? "danger" : "primary"} disabled={disabled || submit.busy}>
                {action}
              </Button>
            )}
          </div>
        </div>
      </Form>
    </dialog>
  );
}
