import type { ComponentChildren } from "preact";
import { type ChangeSet, Code, call, type Difference, hasCode, type Violation } from "../../api";
import type { Warning } from "../../api/check";
import { readVariables, type Variable } from "../../api/variables";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { Badge, Card, Loading, Masked, Notice, Paged, Transition } from "../../ui";
import { environmentOf, listDeclared } from "../applications/environments";
import { FieldChanges } from "../key/form/changes";
import { WarningList, WriteWarnings } from "../key/warnings";
import { KeyTitle } from "./key-title";

export function EffectBadge({ created, deleted }: { created: boolean; deleted: boolean }) {
  if (deleted) return <Badge tone="bad">deleted</Badge>;
  return created ? <Badge tone="good">created</Badge> : <Badge tone="info">changed</Badge>;
}

/** Returns the warnings that the author got about the variables. Only a member can check a secret. */
async function examine({ id, state, differences }: ChangeSet, signal: AbortSignal): Promise<Warning[]> {
  if (!id || state !== "OPEN" || !differences.some(({ key }) => key.includes("/env/"))) return [];
  const { warnings } = await call("environments/examine", { change_set: id }, { signal }).catch((error) =>
    hasCode(error, Code.Unimplemented) ? { warnings: [] } : Promise.reject(error),
  );
  // The card of an empty value has its warnings already.
  const values = await readVariables(warnings.map(({ key }) => differences.find((each) => each.key === key)?.proposed ?? EMPTY));
  return warnings.filter((_, at) => !values[at]?.empty).map(({ key, text }) => ({ kind: text, key, cause: text, hint: null }));
}

/** Shows the keys of a change set, beginning with those that keep it from being published. */
export function Differences({ set, isRevert }: { set: ChangeSet; isRevert?: boolean }) {
  const examined = useLoad((signal) => examine(set, signal), [set.id, set.state], { live: (key) => key.includes("/env/") });
  if (!examined.data && !examined.error) return <Loading />;

  const violationsOf = ({ key }: Difference) => set.violations?.violations.filter((each) => each.key === key) ?? [];
  const blocks = (each: Difference) => each.conflict || violationsOf(each).length > 0;
  const sorted = [...set.differences.filter(blocks), ...set.differences.filter((each) => !blocks(each))];
  const together = new Map(set.differences.map(({ key, proposed }) => [key, proposed]));
  const shared = { together, isRevert, state: isRevert ? undefined : set.state };
  const card = (each: Difference) => <DifferenceCard key={each.key} difference={each} violations={violationsOf(each)} {...shared} />;
  return (
    <>
      <WarningList {...examined} />
      <Paged items={sorted}>{(shown) => shown.map(card)}</Paged>
    </>
  );
}

interface DifferenceProps {
  difference: Difference;
  violations?: Violation[];
  /** The values of all keys of the change. */
  together?: Map<Bytes, Bytes | undefined>;
  /** Without them, the card checks the change itself. */
  warnings?: Warning[];
  /** Set for a stored change set. A closed one gets no warnings. */
  state?: ChangeSet["state"];
  isRevert?: boolean;
  actions?: ComponentChildren;
}

export function DifferenceCard({ difference, violations, together, warnings, state, isRevert, actions }: DifferenceProps) {
  const { key, base, proposed, conflict } = difference;
  const title = (
    <KeyTitle name={key}>
      <EffectBadge created={base === undefined} deleted={proposed === undefined} />
    </KeyTitle>
  );
  const shown = conflict ? <Conflict difference={difference} /> : <Change name={key} before={base} after={proposed} />;
  return (
    <Card flush title={title} actions={actions}>
      {!!violations?.length && (
        <Notice tone="bad">
          {violations
            .map(({ path, message, pattern }) => `${path || "The value"} ${message} (schema of ${pattern})`)
            .join("\n")}
        </Notice>
      )}
      <WarningList data={warnings} />
      {warnings || (state && state !== "OPEN" && state !== "RELEASING") ? (
        shown
      ) : (
        <WriteWarnings write={{ key, value: proposed }} together={together} purpose={isRevert ? "revert" : state && "review"}>
          {shown}
        </WriteWarnings>
      )}
    </Card>
  );
}

function Conflict({ difference: { key, base, current, proposed } }: { difference: Difference }) {
  return (
    <div class="card-body stack">
      <Notice tone="warn">This key has changed since the edit was made.</Notice>
      {Object.entries({ "The proposed change": proposed, "Changed since then": current }).map(([title, after]) => (
        <figure key={title} class="conflict-side" aria-label={title}>
          <figcaption>{title}</figcaption>
          <Change name={key} before={base} after={after} />
        </figure>
      ))}
    </div>
  );
}

interface ChangeProps {
  name: Bytes;
  before: Bytes | undefined;
  after: Bytes | undefined;
  /** They take the place of the changed fields. */
  children?: ComponentChildren;
}

/** Shows a variable as its plain text, and any other key field by field. */
export function Change({ children, ...change }: ChangeProps) {
  const { name, before, after } = change;
  async function read(): Promise<(Variable | null)[]> {
    const isVariable = name.includes("/env/") && environmentOf(name, await listDeclared());
    return isVariable ? readVariables([before ?? EMPTY, after ?? EMPTY]) : [];
  }
  const { data, error } = useLoad(read, [name, before, after], { live: false });
  if (!data && !error) return <Loading />;

  const [old, next] = data ?? [];
  const shown = after === undefined ? old : next;
  if (!shown || shown.secret) return children ?? <FieldChanges {...change} />;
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
