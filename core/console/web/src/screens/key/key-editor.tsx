import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { locateFlag, mayBeFlag } from "../../api/flags";
import { toBytes } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Empty, Loading } from "../../ui";
import { type EditFormProps, EditView, focusOn } from "./edit-form";
import { DocumentForm } from "./form";
import { isGroup, readFields } from "./form/fields";
import { FirstValue } from "./form/first-value";
import { useShape } from "./form/use-shape";
import { preferredView, type View, ViewSwitch } from "./form/view";
import { InferSchema } from "./infer";
import type { FieldProblem } from "./problems";
import { isJsonFormat } from "./text";
import { useEdit } from "./use-edit";

/** The form and the JSON editor are two views of one edit. */
export function KeyEditor(props: EditFormProps) {
  const { key, schemas } = props.subject;
  const editing = useEdit(props);
  const { edit, originalText } = editing;
  const json = isJsonFormat(edit.format);
  const shape = useShape(schemas);
  const root = useMemo(() => (json ? readFields(key, edit.text, shape) : undefined), [key, json, edit.text, shape]);
  const original = useMemo(() => readFields(key, originalText, shape), [key, originalText, shape]);

  // The editor must not turn into a form at the moment when the text that is being typed becomes valid.
  const [view, setView] = useState(preferredView.peek());
  const [hasFields, setHasFields] = useState(isGroup(root?.json));
  const isFirst = json && props.start === undefined && shape.blank() === undefined && !hasFields;
  const hasForm = !!root || isFirst;
  useLayoutEffect(() => {
    if (!edit.text && hasFields) setHasFields(false);
    else if (!hasForm) setView("json");
  }, [hasForm, hasFields]);
  const shown = hasForm ? view : "json";
  // A flag has its own editor, which checks it. A text that is being typed is examined when the view changes.
  const locate = (signal: AbortSignal) => locateFlag(key, [undefined, toBytes(edit.text)], signal);
  const { data: flag, error } = useLoad(locate, [key, shown], { live: false });
  function choose(view: View) {
    setHasFields(isGroup(root?.json));
    preferredView.value = view;
    setView(view);
  }

  function render(problems: FieldProblem[]) {
    if (isFirst) {
      const busy = editing.finish.busy;
      return <FirstValue text={edit.text} problems={problems} busy={busy} onChange={(text) => editing.change({ text })} />;
    }
    if (flag === undefined && !error && mayBeFlag(key, [undefined, undefined])) return <Loading />;
    if (flag) {
      const link = (
        <a class="button primary" href={href("flags", flag)}>
          Open the flag editor
        </a>
      );
      return (
        <Empty icon="flag" title="This key is a feature flag" actions={link}>
          The flag editor turns it on and off, shows who gets it, and checks its rules.
        </Empty>
      );
    }
    // During a conflict, the stored value also differs in fields that the user has not edited.
    const state = { edit, original: editing.conflict ? undefined : original, problems, busy: editing.finish.busy };
    const events = {
      onChange: editing.change,
      onJson: () => setView("json"),
      onDone: () => focusOn(".save-bar :is(input, [type=submit])"),
    };
    return root && <DocumentForm root={root} writable={mayWrite(key)} {...state} {...events} />;
  }
  return (
    <>
      <EditView
        {...props}
        editing={editing}
        form={shown === "form" ? { title: isFirst ? "New setting" : "Settings", render } : undefined}
        viewSwitch={json && <ViewSwitch view={shown} hasForm={hasForm} onChange={choose} />}
      />
      {original?.json && json && !flag && <InferSchema subject={props.subject} />}
    </>
  );
}
