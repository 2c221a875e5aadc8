import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Answer, ask } from "../../api/flags";
import { compact, pretty, visible } from "../../lib/values";
import { whileEditing } from "../../state/draft";
import { useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Badge, Button, ErrorNotice, Loading, Switch } from "../../ui";
import { type EditFormProps, EditView } from "../key/edit-form";
import { useEdit } from "../key/use-edit";
import { Audience, type Fields, fieldsOf, formOf, Warnings } from "./fields";
import { KillDialog } from "./kill-dialog";
import { useKillSwitch } from "./kill-switch";
import { Trial } from "./trial";
import "./flags.css";

/** What the user has entered in the form, and the definition to which that applies. */
type Input = { definition: string; enabled?: boolean; fields?: Fields };

/** What the form has made of an input. Without `text`, the server has not answered yet. */
type Entered = { input: Input; text?: string; warnings?: string[] };

/** The form rewrites the text in the draft, and follows it otherwise. */
export function FlagEditor({ name, onHide, ...source }: EditFormProps & { name: string }) {
  const { key } = source.subject;
  const editing = useEdit(source);
  const { text, format } = editing.edit;
  const definition = format === "compact" ? compact(text) : text;
  const check = useLoad((signal) => ask({ name, definition }, signal), [definition], { live: false });
  // The last answer stays until the next one, so that the form does not jump at each key.
  const last = useRef<Answer>({});
  last.current = check.data ?? last.current;
  const shown = last.current;

  // The input ends when something else changes the text, such as the JSON editor or a discarded draft.
  const [entered, setEntered] = useState<Entered>();
  const { input, warnings } = entered && (entered.text === undefined || (entered.text === text && editing.drafted)) ? entered : ({} as Partial<Entered>);
  const newest = useRef<Input | undefined>(undefined);
  async function apply(next: Input) {
    newest.current = next;
    setEntered({ input: next, warnings });
    const { fields, ...rest } = next;
    const answer = await ask({ name, ...rest, form: fields && formOf(fields) }).catch((error): Answer => ({ problem: error.message }));
    if (newest.current !== next) return;

    let result = text;
    if (answer.definition) result = format === "compact" ? pretty(answer.definition) : answer.definition;
    editing.change({ text: result }, answer.definition ? undefined : `Not applied: ${visible(answer.problem ?? "")}`);
    setEntered({ input: next, text: result, warnings: answer.warnings });
  }
  const enter = (part: Partial<Input>) => whileEditing(apply({ definition, ...input, ...part }));

  const error = editing.drafted?.problem || check.error || (text && shown.problem && `This flag is invalid: ${visible(shown.problem)}`);
  const fields = input?.fields ?? fieldsOf(shown.form);

  // Only the JSON editor can repair a value. It must not turn into the form as soon as the typed text is valid.
  const needsJson = !!check.data && !shown.definition;
  const [asJson, setAsJson] = useState(false);
  useLayoutEffect(() => setAsJson((before) => before || needsJson), [needsJson]);
  const viewSwitch = (
    <Button small disabled={needsJson} onClick={() => setAsJson(!asJson)}>
      {asJson ? "Show the form" : "Show JSON"}
    </Button>
  );
  const mayKill = useKillSwitch(key) && !editing.drafted && shown.enabled;
  const [isKilling, setKilling] = useState(false);
  const render = () =>
    !shown.definition ? (
      <Loading />
    ) : (
      <fieldset class="stack document-form" disabled={!mayWrite(key)}>
        <div>
          <Switch aria-label="Turned on" checked={input?.enabled ?? !!shown.enabled} onChange={(enabled) => enter({ enabled })} />
        </div>
        {fields ? (
          <Audience fields={fields} onChange={(fields) => enter({ fields })} />
        ) : (
          <p class="muted">The form cannot show this flag's custom rule or variants. Edit them as JSON.</p>
        )}
        <ErrorNotice error={editing.check.data?.map(({ message }) => message).join("\n")} />
      </fieldset>
    );
  return (
    <div class="flag">
      <p role="status">
        {shown.definition && <Badge tone={shown.enabled ? "good" : "neutral"}>{shown.enabled ? "On" : "Off"}</Badge>}{" "}
        {shown.audience && <strong>{visible(shown.enabled ? shown.audience : `When on: ${shown.audience}`)}</strong>}
        {shown.gives_default && <small> · Callers get the default in their code.</small>}
        {editing.drafted && <small> · Not in effect until you save it.</small>}
      </p>
      <div class="stack">
        {mayKill && (
          <div class="row">
            <Button kind="danger" onClick={() => setKilling(true)}>
              Turn off now
            </Button>
            <small>Kill switch: turns off without a review</small>
          </div>
        )}
        {isKilling && <KillDialog flagKey={key} name={name} onClose={() => setKilling(false)} />}
        <Warnings warnings={warnings} />
        <EditView {...source} onHide={onHide} editing={editing} error={error} form={asJson ? undefined : render} viewSwitch={viewSwitch} />
      </div>
      <Trial name={name} definition={definition} />
    </div>
  );
}
