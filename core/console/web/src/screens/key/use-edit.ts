import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { toStored } from "../../api/keyring";
import type { Bytes } from "../../lib/bytes";
import { addToDraft, draft, removeFromDraft } from "../../state/draft";
import { dropEdit, type Edit, editOf, keepEdit } from "../../state/edits";
import { useAction, useLoad, useSettled } from "../../state/load";
import { storedSignal } from "../../state/stored";
import { toast } from "../../ui";
import { findProblems, hasInvalid } from "./problems";
import type { Subject } from "./subject";
import { bytesOf, formatAdvice, textOf } from "./text";
import { useWarnings } from "./use-warnings";

export interface EditSource {
  subject: Subject;
  /** The plain value with which an edit begins. */
  start: Bytes | undefined;
  /** If that value is from the draft, the revision on which it is based. */
  draftRevision: bigint | undefined;
}

/** The editor follows the store until the user types. From then on, the edit keeps its text and its base. */
export function useEdit({ subject, start, draftRevision }: EditSource) {
  const { key, stored, secret, schemas } = subject;
  const revision = stored?.mod_revision ?? 0n;
  const baseRevision = draftRevision ?? revision;
  const base = draftRevision === undefined ? stored?.value : draft.value.find((entry) => entry.key === key)?.base;
  const clean = useMemo<Edit>(
    () => ({ ...textOf(start), key, baseRevision, base, secret }),
    [start, key, baseRevision, base, secret],
  );
  const edit = editOf(key) ?? clean;
  const pending = edit !== clean || draftRevision !== undefined;
  const comment = storedSignal<string>(`comment ${key}`, "");

  function change(fields: Partial<Edit>) {
    const next = { ...edit, ...fields, secret: secret || edit.secret };
    const isClean = next.text === clean.text && next.format === clean.format && next.baseRevision === baseRevision;
    if (isClean && !hasInvalid(next)) dropEdit(key);
    else keepEdit(next);
  }

  /** Only a value that was compact, or is new, is stored without its layout. */
  function setPlain(plain: boolean) {
    change({ format: plain ? "text" : clean.format === "compact" ? "compact" : "json" });
  }

  function discard() {
    dropEdit(key);
    comment.value = "";
  }

  const settled = useSettled(edit, 250);
  const warnings = useWarnings(subject, pending ? edit : undefined, settled === edit);
  const attempted = useRef<Edit>(null);
  const finish = useAction(async (target: "store" | "draft") => {
    attempted.current = edit;
    const drafted = draft.value.find((entry) => entry.key === key);
    const plain = bytesOf(edit);
    if (plain === undefined) throw new Error(formatAdvice(edit.format));
    if (hasInvalid(edit)) throw new Error("A field has an invalid number. Correct it first.");
    const value = await toStored(key, plain, secret || edit.secret);
    const entry = { key, value, base: stored?.value, baseRevision: edit.baseRevision };
    if (target === "draft") {
      addToDraft(entry);
      toast("Added to the draft");
    } else {
      await warnings.requireSeen();
      await subject.submit(entry, comment.value);
      if (drafted && draft.value.includes(drafted)) removeFromDraft(key);
    }
    // During a slow write, the user can leave, return and edit again.
    if ((editOf(key) ?? edit) === edit) discard();
  });

  // A write whose response was lost is no conflict.
  const conflict = edit.baseRevision !== revision && !finish.busy;
  useLayoutEffect(() => {
    if (conflict && edit !== clean && stored && bytesOf(edit) === stored.value) discard();
  });

  const askStore = schemas.length > 0 && !secret && !settled.secret;
  const checked = pending && settled === edit;
  const check = useLoad(
    async (signal) => (checked ? findProblems(settled, askStore, signal) : undefined),
    [settled, checked, askStore],
    { live: false },
  );

  return {
    edit,
    /** The text with which the edit began. */
    originalText: clean.text,
    comment,
    change,
    setPlain,
    discard,
    finish,
    error: (attempted.current === edit && finish.error) || check.error,
    conflict,
    /** The text differs from the one with which the edit began. */
    unsaved: edit !== clean,
    /** There is something to write, which may also come from the draft. */
    pending,
    check,
    warnings,
    fitsSchemas: askStore && check.data?.length === 0 && !hasInvalid(edit),
  };
}
