// Edits a variable in its cell. Each keystroke goes to the draft, so that a click on the next cell loses nothing.
import { batch } from "@preact/signals";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { call, type Environment } from "../../api";
import type { TypedValue } from "../../api/variables";
import { addToDraft, type DraftEntry, draftByKey, removeFromDraft } from "../../state/draft";
import { useAction } from "../../state/load";
import { mayRead, mayWrite } from "../../state/session";
import { Button, ErrorNotice, Form, Notice } from "../../ui";
import { TemporaryValues } from "../changes/scheduled";
import { syntaxOf } from "../draft/typed";
import { type Json, parseJson, retype, shownText } from "../key/form/json";
import { EnvironmentChoices } from "./choices";
import type { Contents } from "./contents";
import { prefixOf, variableKey } from "./environments";
import { VariableHistory } from "./history";
import { isHidden, isStored, variableEntry } from "./stage";
import { ValueFields } from "./variable-fields";
import { reveal, VariableValue, type Version } from "./variable-value";

interface EditorProps {
  contents: Contents;
  environment: Environment;
  name: string;
  /** The environments of the application. */
  all: Environment[];
  onClose: () => void;
}

function versionOf({ contents, environment, name }: EditorProps): Version {
  const key = variableKey(environment, name);
  const entry = contents.entries.get(key);
  async function unmask() {
    const [now] = (await call("kv/range", { key })).kvs;
    if (!now || now.mod_revision !== entry?.mod_revision) throw new Error(`${name} has just changed. Try again.`);
    return now.value;
  }
  return { environment, name, stored: entry?.stored?.value, variable: entry?.variable, revision: entry?.mod_revision, unmask };
}

export function VariableEditor(props: EditorProps) {
  const { environment, name, onClose } = props;
  const key = variableKey(environment, name);
  const [showsHistory, setShowsHistory] = useState(false);
  const element = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const field = element.current?.querySelector("textarea");
    (field ?? element.current?.querySelector("button"))?.focus();
    field?.select();
  }, []);
  const onHistory = mayRead(key) ? () => setShowsHistory(true) : undefined;
  return (
    <div ref={element} class="cell-editor">
      {mayWrite(key) ? (
        <EditForm {...props} onHistory={onHistory} />
      ) : (
        <Form onSubmit={onClose} onEscape={onClose}>
          {mayRead(key) && <VariableValue version={versionOf(props)} />}
          <small>You may not {mayRead(key) ? "change" : "read"} this variable.</small>
          <div class="row">
            <Button small submit>
              Close
            </Button>
            <HistoryButton onClick={onHistory} />
          </div>
        </Form>
      )}
      {showsHistory && <VariableHistory environment={environment} name={name} onUndo={onClose} onClose={() => setShowsHistory(false)} />}
    </div>
  );
}

function HistoryButton({ onClick }: { onClick?: () => void }) {
  return onClick ? (
    <Button small kind="quiet" onClick={onClick}>
      History
    </Button>
  ) : null;
}

/** The cell from which "Also in" has copied a drafted value. A correction there must reach the copy too. */
const origins = new WeakMap<DraftEntry, string>();

interface Input {
  value: TypedValue;
  /** The field of a secret or a missing variable starts empty, which must not pass for its new value. */
  hasText: boolean;
  /** The user has chosen something for this cell, and not only other environments. */
  isEdited: boolean;
  also: Environment[];
}

function EditForm({ onHistory, ...props }: EditorProps & { onHistory?: () => void }) {
  const { environment, name, all, onClose } = props;
  const key = variableKey(environment, name);
  // The edit is based on what the user saw when it began.
  const [{ contents, drafted, version }] = useState({ contents: props.contents, drafted: draftByKey.peek(), version: versionOf(props) });
  const { stored, variable } = version;
  const own = drafted.get(key);
  // The draft may have a secret from a proposal, or delete the variable. The field must not show the stored value then.
  const known = own ? undefined : variable;
  const hasDraftedSecret = own?.value !== undefined;
  const isMasked = isHidden(contents.entries.get(key));
  const blank: TypedValue = { text: known?.text ?? "", syntax: syntaxOf(known), secrecy: hasDraftedSecret ? "SECRET" : "AUTOMATIC", isHidden: false };
  const first = variableEntry(contents, key, own?.typed ?? blank).typed as TypedValue;
  // A text area changes all line ends, so the unedited parts are taken from the original.
  const [original, setOriginal] = useState(() => parseJson(JSON.stringify(first.text)) as Json);
  const [input, setInput] = useState<Input>({
    value: { ...first, text: shownText(original) },
    hasText: !!own?.typed || known?.text !== undefined,
    isEdited: false,
    also: all.filter((other) => {
      const entry = drafted.get(variableKey(other, name));
      return entry && origins.get(entry) === key;
    }),
  });
  const touched = useRef(new Set([key])).current;

  /** Replaces what this editor has put into the draft. Canceling keeps the copies that an earlier edit of this cell made. */
  function stage(entries: DraftEntry[], keepsCopies = false) {
    for (const entry of entries) touched.add(entry.key);
    const earlier = [...touched].filter((each) => entries.every((entry) => entry.key !== each)).flatMap((each) => drafted.get(each) ?? []);
    batch(() => {
      removeFromDraft(...touched);
      addToDraft(...earlier.filter((entry) => keepsCopies || origins.get(entry) !== key), ...entries.filter((entry) => !isStored(contents, entry)));
    });
  }
  function update(next: Input, source = original) {
    setInput(next);
    const unticked = input.also.filter((other) => next.also.every((each) => each.name !== other.name));
    for (const other of unticked) touched.add(variableKey(other, name));
    if (!next.hasText) return;
    const typed: TypedValue = { ...next.value, text: JSON.parse(retype(source, next.value.text)) };
    // Leaving a password unencrypted in one environment is no decision about another.
    const copy: TypedValue = { ...typed, secrecy: variable?.secret || typed.secrecy === "SECRET" ? "SECRET" : "AUTOMATIC" };
    const copies = next.also.map((other) => variableEntry(contents, variableKey(other, name), copy));
    for (const entry of copies) origins.set(entry, key);
    stage(next.isEdited ? [variableEntry(contents, key, typed), ...copies] : copies);
  }
  function finish(entries: DraftEntry[]) {
    stage(entries, !entries.length);
    onClose();
  }
  function keepStored() {
    removeFromDraft(key, ...input.also.map((other) => variableKey(other, name)));
    onClose();
  }
  const takeSecret = useAction(async () => {
    const revealed = await reveal(version);
    const source = parseJson(JSON.stringify(revealed.text)) as Json;
    setOriginal(source);
    update({ ...input, hasText: true, value: { ...input.value, text: shownText(source), syntax: syntaxOf(revealed) } }, source);
  });

  const { value, hasText, isEdited, also } = input;
  const others = all.filter((each) => each.name !== environment.name && mayWrite(variableKey(each, name)));
  const lacksText = !hasText && (isEdited || also.length > 0);
  const remove = () => finish([environment, ...also].map((each) => variableEntry(contents, variableKey(each, name))));
  return (
    <Form onSubmit={onClose} onEscape={() => finish([])}>
      {isMasked && !own && <VariableValue version={version} />}
      {own && !hasText && <small>{hasDraftedSecret ? "Your draft has a new secret. A value here replaces it." : "Your draft deletes it."}</small>}
      <ValueFields
        label={isMasked || hasDraftedSecret ? "New value" : "Value"}
        value={value}
        isSecret={variable?.secret}
        isStored={!!stored}
        onChange={(part) => update({ also, value: { ...value, ...part }, hasText: hasText || "text" in part, isEdited: true })}
      />
      {others.length > 0 && (
        <EnvironmentChoices
          legend="Also in"
          all={others.map(prefixOf)}
          chosen={also.map(prefixOf)}
          onChange={(chosen) => update({ ...input, also: others.filter((each) => chosen.includes(prefixOf(each))) })}
        />
      )}
      {lacksText && <small>Nothing changes until you enter a value.</small>}
      {lacksText && isMasked && !own && (environment.may_reveal || !variable?.secret) && (
        <Button small onClick={takeSecret.run}>
          Use the stored secret
        </Button>
      )}
      <ErrorNotice error={takeSecret.error} />
      {hasText && variable?.secret && also.length > 0 && <Notice tone="warn">These environments will have the same secret.</Notice>}
      {!isEdited && also.length > 0 && !!version.revision && <TemporaryValues keys={{ key }} revision={version.revision} />}
      <div class="row">
        <Button small submit>
          Done
        </Button>
        {own && (
          <Button small kind="quiet" onClick={keepStored}>
            Discard
          </Button>
        )}
        <HistoryButton onClick={onHistory} />
        {stored && (
          <Button small kind="quiet" onClick={remove}>
            Delete
          </Button>
        )}
      </div>
    </Form>
  );
}
