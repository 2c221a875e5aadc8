import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { locateFlag } from "../../../api/flags";
import { listSchemas } from "../../../api/schemas";
import { readVariables, type Variable } from "../../../api/variables";
import { type Bytes, EMPTY } from "../../../lib/bytes";
import { escapeSegment } from "../../../lib/paths";
import { isManaged, isSealed, plainText, visible } from "../../../lib/values";
import { useLoad } from "../../../state/load";
import { Button, Diff, Loading, Masked, Notice, Transition } from "../../../ui";
import { environmentOf, listDeclared } from "../../applications/environments";
import { changesOf, describeField, type Field, readFields, trailOf } from "./fields";
import { Shape } from "./shape";
import { preferredView } from "./view";
import "./form.css";

const MAX_ROWS = 100;

interface FieldChangesProps {
  name: Bytes;
  /** A missing value means that the key does not exist. */
  before: Bytes | undefined;
  after: Bytes | undefined;
  /** Takes the place of the difference of the lines. */
  children?: ComponentChildren;
}

/** Shows a variable as its plain text, and a document field by field, unless only its lines show all of it. */
export function FieldChanges({ children, ...change }: FieldChangesProps) {
  const { name, before, after } = change;
  async function read(): Promise<(Variable | null)[]> {
    const isVariable = name.includes("/env/") && environmentOf(name, await listDeclared());
    return isVariable ? readVariables([before ?? EMPTY, after ?? EMPTY]) : [];
  }
  const { data, error } = useLoad(read, [name, before, after], { live: false });
  if (!data && !error) return <Loading />;

  const [old, next] = data ?? [];
  if (isManaged(after ?? before)) return <ChangedSecret {...change} uses={next?.uses} />;
  if (after === undefined ? old : next) return <ChangedVariable old={old} next={next} />;

  const lines = children ?? <Diff {...change} />;
  // Plain text in place of a secret needs the warning of the lines.
  const hasSecret = isSealed(before) || isSealed(after);
  return preferredView.value === "json" || hasSecret ? lines : <ChangedFields {...change}>{lines}</ChangedFields>;
}

function ChangedVariable({ old, next }: { old?: Variable | null; next?: Variable | null }) {
  // Beside a reference, the same characters as text must look different.
  const form = old?.uses.length || next?.uses.length ? "template" : "text";
  function show(variable: Variable): ComponentChildren {
    if (variable.empty) return <em>Empty</em>;
    return variable.secret ? <Masked /> : visible(variable[form] ?? "");
  }
  return (
    <div class="card-body stack">
      <Transition before={old && show(old)} after={next && show(next)} />
      {old?.secret && <Notice tone="warn">An encrypted value is replaced with plain text.</Notice>}
    </div>
  );
}

function ChangedSecret({ before, after, uses = [] }: FieldChangesProps & { uses?: string[] }) {
  const replaced = !isManaged(before) ? "The variable becomes a secret" : before === after ? "The secret stays" : "The secret changes";
  const effect = !before ? "A secret is added" : !after ? "The secret is deleted" : replaced;
  return (
    <div class="card-body">
      <Transition before={before && <Masked />} after={after && <Masked />} />
      <small>
        {effect}
        {uses.length > 0 && `, and refers to ${uses.join(", ")}`}.
      </small>
    </div>
  );
}

function ChangedFields({ name, before, after, children }: FieldChangesProps) {
  const [asJson, setAsJson] = useState(false);
  const readShape = async () => Shape.ofKey(await listSchemas(), name);
  const { data: shape, error } = useLoad(readShape, [name], { live: false });
  const changes = useMemo(() => {
    const values = [before, after];
    const roots = values.map((value) => (shape && value ? readFields(name, plainText(value) ?? "", shape) : undefined));
    const fits = roots.every((root, at) => values[at] === undefined || root?.json);
    return fits ? changesOf(roots[0], roots[1]) : undefined;
  }, [name, before, after, shape]);
  const flag = useLoad((signal) => locateFlag(name, [before, after], signal), [name, before, after], { live: false });
  if ((!shape && !error) || (flag.data === undefined && !flag.error)) return <Loading />;
  if (flag.data !== null) return children;
  // A single value needs no label beside the name of its key.
  const only = changes?.length === 1 ? [changes[0]?.before, changes[0]?.after] : undefined;
  const texts = only?.every((field) => !field?.parent) && only.map((field) => field && describeField(field));
  if (texts) {
    return (
      <div class="card-body">
        <Transition before={texts[0]} after={texts[1]} />
      </div>
    );
  }
  if (!changes?.length || changes.length > MAX_ROWS) return children;
  const rows = changes.map(({ before, after }) => {
    const field = (after ?? before) as Field;
    const trail = trailOf(field);
    return (
      <li key={`${before?.pointer} ${after?.pointer}`}>
        <div>
          <strong>{trail.map(({ label }) => label).join(" › ") || field.label}</strong>
          <small>{visible(trail.map(({ name }) => escapeSegment(name)).join("."))}</small>
        </div>
        <Transition before={before && describeField(before)} after={after && describeField(after)} />
      </li>
    );
  });
  return (
    <>
      {asJson ? children : <ul class="field-changes">{rows}</ul>}
      <div class="field-changes-end">
        <Button small kind="quiet" onClick={() => setAsJson(!asJson)}>
          {asJson ? "Show as fields" : "Show as JSON"}
        </Button>
      </div>
    </>
  );
}
