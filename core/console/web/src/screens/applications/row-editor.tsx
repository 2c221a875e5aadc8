// Edits a flag or a setting below its row, with the editor of its own page.
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { draftByKey, removeFromDraft } from "../../state/draft";
import { keyHref } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Button, Loaded } from "../../ui";
import { FrozenNotice } from "../key/frozen";
import { LastChange } from "../key/last-change";
import { useSubject } from "../key/subject";
import { ValueTab } from "../key/value";

interface Props {
  name: Bytes;
  title: string;
  onDelete: () => void;
  onClose: () => void;
}

export function RowEditor({ name, title, onDelete, onClose }: Props) {
  const load = useSubject(name);
  const element = useRef<HTMLElement>(null);
  // The keyboard goes on in a setting's first field, as it does in a variable's.
  useLayoutEffect(() => {
    const field = element.current?.querySelector<HTMLInputElement>(".form-control :is(input:not([type=checkbox], [type=radio]), textarea)");
    const text = element.current?.querySelector(".editor > div")?.shadowRoot?.querySelector<HTMLElement>(".cm-content");
    (field ?? text ?? element.current)?.focus();
    field?.select();
  }, [!load.data]);
  function discard() {
    removeFromDraft(name);
    onClose();
  }
  return (
    <section ref={element} class="stack" tabIndex={-1} aria-label={title}>
      <div class="row">
        <strong>{title}</strong>
        <div class="grow">{load.data?.stored && <LastChange stored={load.data.stored} lead="Changed by" />}</div>
        <Button small onClick={onClose}>
          Done
        </Button>
        {draftByKey.value.has(name) && (
          <Button small kind="quiet" onClick={discard}>
            Discard
          </Button>
        )}
        <a href={keyHref(name, { tab: "history" })}>History</a>
        {load.data?.stored && mayWrite(name) && (
          <Button small kind="quiet" onClick={onDelete}>
            Delete
          </Button>
        )}
      </div>
      {load.data?.frozenBy !== undefined && <FrozenNotice id={load.data.frozenBy} />}
      <Loaded load={load}>{(subject) => <ValueTab subject={subject} onDone={onClose} />}</Loaded>
    </section>
  );
}
