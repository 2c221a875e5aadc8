import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { mayWrite } from "../../state/session";
import { type EditFormProps, EditView } from "./edit-form";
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
  const isFirst = json && !props.subject.stored && shape.blank() === undefined && !hasFields;
  const hasForm = !!root || isFirst;
  useLayoutEffect(() => {
    if (!edit.text && hasFields) setHasFields(false);
    else if (!hasForm) setView("json");
  }, [hasForm, hasFields]);
  const shown = hasForm ? view : "json";
  function choose(view: View) {
    setHasFields(isGroup(root?.json));
    preferredView.value = view;
    setView(view);
  }

  function render(problems: FieldProblem[]) {
    if (isFirst) return <FirstValue text={edit.text} problems={problems} onChange={(text) => editing.change({ text })} />;
    const events = { onChange: editing.change, onJson: () => setView("json"), onDone: props.onDone };
    return root && <DocumentForm root={root} writable={mayWrite(key)} edit={edit} original={original} problems={problems} {...events} />;
  }
  return (
    <>
      <EditView
        {...props}
        editing={editing}
        form={shown === "form" ? render : undefined}
        viewSwitch={json && <ViewSwitch view={shown} hasForm={hasForm} onChange={choose} />}
      />
      {original?.json && json && <InferSchema subject={props.subject} />}
    </>
  );
}
