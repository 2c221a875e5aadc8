import { useMemo } from "preact/hooks";
import { type Bytes, toBytes } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { addToDraft, draftByKey, type Edit, endOfTyping, removeFromDraft } from "../../state/draft";
import { useLoad, useSettled } from "../../state/load";
import { route } from "../../state/router";
import { findProblems, hasInvalid } from "./problems";
import { entryFor, type Subject } from "./subject";
import { bytesOf, formatAdvice, textOf } from "./text";

export interface EditSource {
  subject: Subject;
  /** The plain text of the drafted value, or else of the stored one. */
  start: Bytes | undefined;
  /** The user has pressed Enter in a field. */
  onDone: () => void;
}

/** The editor follows the store until the user types. From then on, it shows the draft's entry. */
export function useEdit({ subject, start }: EditSource) {
  const { key, stored, secret, schemas } = subject;
  const drafted = draftByKey.value.get(key);
  // The text of a secret is known only once it has been revealed.
  const base = drafted ? drafted.base : start;
  const plainBase = isSealed(base) ? undefined : base;
  const original = useMemo(() => textOf(plainBase), [plainBase]);
  const edit = useMemo<Edit>(() => drafted?.edit ?? (start === plainBase ? original : textOf(start)), [drafted?.edit, start]);

  /** `refusal` says why something that was typed is not in the text. */
  function change(fields: Partial<Edit>, refusal?: string) {
    const next = { ...edit, ...fields };
    const value = bytesOf(next);
    let problem = refusal;
    if (value === undefined) problem = formatAdvice(next.format);
    else if (hasInvalid(next)) problem = "A field has an invalid number. Correct it first.";

    const entry = { ...entryFor(subject), value: value ?? toBytes(next.text), edit: next, problem, secret };
    const isOriginal = next.text === original.text && next.format === original.format && !isSealed(entry.base);
    // The table has the row of a new key only while the draft has that key.
    const mayLeave = entry.base !== undefined || route.value.screen === "key";
    if (isOriginal && mayLeave && !refusal && !hasInvalid(next)) removeFromDraft(key);
    else addToDraft(entry);
  }

  /** Only a value that was compact, or is new, is stored without its layout. */
  function setPlain(plain: boolean) {
    change({ format: plain ? "text" : original.format === "compact" ? "compact" : "json" });
  }

  const settled = useSettled(edit, 250);
  const askStore = schemas.length > 0 && !secret;
  const isChecked = !!drafted && settled === edit;
  async function checkSettled(signal: AbortSignal) {
    if (!isChecked) return undefined;
    await endOfTyping(signal);
    signal.throwIfAborted();
    return findProblems(key, settled, askStore, signal);
  }
  const check = useLoad(checkSettled, [settled, isChecked, askStore], { live: false });

  return {
    edit,
    drafted,
    originalText: original.text,
    change,
    setPlain,
    check,
    /** Somebody else has changed the key during the edit. A write whose response was lost is no conflict. */
    isOvertaken: !!drafted && drafted.baseRevision !== (stored?.mod_revision ?? 0n) && drafted.value !== stored?.value,
    fitsSchemas: askStore && check.data?.length === 0 && !hasInvalid(edit),
  };
}
