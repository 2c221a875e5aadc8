import type { ComponentChildren } from "preact";
import { type ChangeSet, call, type Difference, type Violation } from "../../api";
import type { Warning } from "../../api/check";
import type { Bytes } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { Badge, Card, Loading, Notice, Paged } from "../../ui";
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
  const { warnings } = await call("environments/examine", { change_set: id }, { signal });
  return warnings.map(({ key, text }) => ({ kind: text, key, cause: text, hint: null }));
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
  const shown = conflict ? <Conflict difference={difference} /> : <FieldChanges name={key} before={base} after={proposed} />;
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
          <FieldChanges name={key} before={base} after={after} />
        </figure>
      ))}
    </div>
  );
}
