import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { toText } from "../../lib/bytes";
import { compact, pretty, visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Card, Checkbox, ErrorNotice } from "../../ui";
import { type EditFormProps, EditView } from "../key/edit-form";
import { useEdit } from "../key/use-edit";
import { type Answer, ask } from "./ask";
import { Audience, type Fields, fieldsOf, formOf, Warnings } from "./fields";
import { audienceOf, MAX_SENT_LENGTH, State } from "./list";
import { Trial } from "./trial";

/** What the user has entered in the form, and the definition to which that applies. */
type Input = { definition?: string; enabled?: boolean; fields?: Fields };

/** The key's edit is the only thing that is saved. The form rewrites its text, and follows it otherwise. */
export function FlagEditor({ name, onHide, ...source }: EditFormProps & { name: string }) {
  const editing = useEdit(source);
  const { text, format, baseRevision, key } = editing.edit;
  const definition = format === "compact" ? compact(text) : text;
  const before = source.start && toText(source.start)?.slice(0, MAX_SENT_LENGTH);
  const review = async (signal: AbortSignal) => ({ ...(await ask({ name, definition, before }, signal)), text });
  const check = useLoad(review, [text, format, before], { live: false });
  // The last answer stays until the next one, so that the form does not jump at each key.
  const last = useRef<Answer & { text?: string }>({});
  last.current = check.data ?? last.current;
  const shown = last.current;

  // The input ends when something else changes the edit, such as the JSON editor or a save.
  const [typed, setTyped] = useState<{ input: Input; text?: string; baseRevision: bigint }>();
  const input = typed?.text === text && typed.baseRevision === baseRevision ? typed.input : undefined;
  const enter = (part: Input) =>
    setTyped({
      input: { definition: shown.definition, ...input, ...part },
      text: input ? text : shown.text,
      baseRevision,
    });
  const apply = async (signal: AbortSignal) => {
    const { fields, ...rest } = input ?? {};
    return input && ask({ name, ...rest, form: fields && formOf(fields) }, signal);
  };
  const applied = useLoad(apply, [input], { live: false });
  const result = applied.data?.definition;
  useLayoutEffect(() => {
    if (!input) return setTyped(undefined);
    if (!result) return;
    const next = format === "compact" ? pretty(result) : result;
    editing.change({ text: next });
    setTyped({ input, text: next, baseRevision });
  }, [input, result]);

  function discard() {
    setTyped(undefined);
    editing.discard();
  }
  const unapplied = !!input && !result;
  // As in cfgctl, a mistake that another client has written must not stand in the way of turning the flag off.
  const onlyTurnsOff = input?.enabled === false && !input.fields && before && input.definition === before;
  const refused = unapplied || !check.data || (!!check.data.problem && !onlyTurnsOff);
  const problem = text && shown.problem && `This flag is invalid: ${visible(shown.problem)}`;
  const overrides = { discard, unsaved: editing.unsaved || unapplied, error: editing.error || check.error || problem };
  const fields = input?.fields ?? fieldsOf(shown.form);
  return (
    <div class="flag">
      <div class="stack">
        <Card title="Who gets it">
          {shown.definition ? (
            <fieldset class="stack" disabled={!mayWrite(key) || editing.finish.busy}>
              <Checkbox
                label="Turned on"
                checked={input?.enabled ?? !!shown.enabled}
                onChange={(enabled) => enter({ enabled })}
              />
              {fields ? (
                <Audience fields={fields} onChange={(fields) => enter({ fields })} />
              ) : (
                <p class="muted">The form cannot show this flag's rule or variants. Change them as JSON.</p>
              )}
              <p role="status">
                <State {...shown} /> <strong>{audienceOf(shown)}</strong>
                {overrides.unsaved && " Not in effect until you save it."}
              </p>
              <Warnings warnings={shown.warnings} />
              <Warnings warnings={applied.data?.warnings} />
            </fieldset>
          ) : (
            <p class="muted">The form needs a valid definition.</p>
          )}
          <ErrorNotice
            error={
              applied.error || (unapplied && applied.data?.problem && `Not applied: ${visible(applied.data.problem)}`)
            }
          />
        </Card>
        <Trial name={name} definition={definition} />
      </div>
      <div class="stack">
        <EditView subject={source.subject} onHide={onHide} editing={{ ...editing, ...overrides }} refused={refused} />
      </div>
    </div>
  );
}
