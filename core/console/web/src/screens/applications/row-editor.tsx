// Edits a flag or a setting below its row, with the editor of its own page. The result goes to the draft.
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { editOf, keepOnlyInMemory } from "../../state/edits";
import { keyHref } from "../../state/router";
import { Button, Loaded } from "../../ui";
import { FlagEditor } from "../flags/editor";
import { OnlyDraft } from "../key/edit-form";
import { FrozenNotice } from "../key/frozen";
import { LastChange } from "../key/last-change";
import { useSubject } from "../key/subject";
import { ValueTab } from "../key/value";

interface Props {
  name: Bytes;
  title: string;
  /** The name of the flag, if the key is one. */
  flag?: string;
  onClose: () => void;
}

export function RowEditor({ name, title, flag, onClose }: Props) {
  const load = useSubject(name);
  const element = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    // An edit from the key's own page opens by itself, and must not pull the page down to it.
    if (editOf(name)) return;
    keepOnlyInMemory(name);
    element.current?.focus();
  }, []);
  return (
    <section ref={element} class="stack" tabIndex={-1} aria-label={title}>
      <div class="row">
        <strong>{title}</strong>
        <div class="grow">{load.data?.stored && <LastChange stored={load.data.stored} lead="Changed by" />}</div>
        <a href={keyHref(name, { tab: "history" })}>History</a>
        <Button small disabled={!!editOf(name)} onClick={onClose}>
          Close
        </Button>
      </div>
      {load.data?.frozenBy !== undefined && <FrozenNotice id={load.data.frozenBy} />}
      <OnlyDraft.Provider value={onClose}>
        <Loaded load={load}>
          {(subject) => <ValueTab subject={subject} form={flag ? (source) => <FlagEditor {...source} name={flag} /> : undefined} />}
        </Loaded>
      </OnlyDraft.Provider>
    </section>
  );
}
