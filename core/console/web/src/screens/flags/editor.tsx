import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Answer, ask, MAX_SENT_LENGTH } from "../../api/flags";
import { toText } from "../../lib/bytes";
import { compact, pretty, visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Badge, Button, ErrorNotice, Field, Loading, Switch } from "../../ui";
import { type EditFormProps, EditView } from "../key/edit-form";
import { useEdit } from "../key/use-edit";
import { descriptionOf, withDescription } from "./description";
import { Audience, type Fields, fieldsOf, formOf, Warnings } from "./fields";
import { KillDialog } from "./kill-dialog";
import { useKillSwitch } from "./kill-switch";
import { Trial } from "./trial";

/** What the user has entered in the form, and the definition to which that applies. */
type Input = { definition?: string; enabled?: boolean; fields?: Fields; description?: string };

/** The key's edit is the only thing that is saved. The form rewrites its text, and follows it otherwise. */
export function FlagEditor({ name, onHide, ...source }: EditFormProps & { name: string }) {
  const editing = useEdit(source);
  const { text, format, baseRevision, key } = editing.edit;
  const definition = format === "compact" ? compact(text) : text;
  const before = source.start && toText(source.start)?.slice(0, MAX_SENT_LENGTH);
  const review = async (signal: AbortSignal) => ({ ...(await ask({ name, definition }, signal)), text });
  const check = useLoad(review, [text, format], { live: false });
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
    const { fields, description, ...rest } = input ?? {};
    if (rest.definition && description !== undefined) rest.definition = withDescription(rest.definition, description.trim());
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
  const refusal = unapplied && applied.data?.problem && `Not applied: ${visible(applied.data.problem)}`;
  const error = applied.error || refusal || editing.error || check.error || problem;
  const overrides = { discard, error, unsaved: editing.unsaved || unapplied };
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
  const mayKill = useKillSwitch(key) && !overrides.unsaved && shown.enabled;
  const [isKilling, setKilling] = useState(false);
  const render = () =>
    !shown.definition ? (
      <Loading />
    ) : (
      <fieldset class="stack document-form" disabled={!mayWrite(key) || editing.finish.busy}>
        <div>
          <Switch aria-label="Turned on" checked={input?.enabled ?? !!shown.enabled} onChange={(enabled) => enter({ enabled })} />
        </div>
        <Field label="What it does">
          <textarea
            rows={2}
            spellcheck={false}
            placeholder="A description for your colleagues"
            value={input?.description ?? descriptionOf(shown.definition)}
            onInput={(event) => enter({ description: event.currentTarget.value })}
          />
        </Field>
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
        {shown.audience && <strong>{visible(shown.enabled ? shown.audience : `but prepared ${shown.audience}`)}</strong>}
        {overrides.unsaved && <small> · Not in effect until you save it.</small>}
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
        <div class="stack flag-warnings">
          <Warnings warnings={applied.data?.warnings} />
        </div>
        <EditView
          subject={source.subject}
          onHide={onHide}
          editing={{ ...editing, ...overrides }}
          refused={refused}
          form={asJson ? undefined : { title: "Settings", render }}
          viewSwitch={viewSwitch}
        />
      </div>
      <Trial name={name} definition={definition} />
    </div>
  );
}
