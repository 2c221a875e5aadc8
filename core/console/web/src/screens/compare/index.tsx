import { useLayoutEffect, useState } from "preact/hooks";
import { hasMasked } from "../../api/secrets";
import { type Bytes, parseKey, prefixRange, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { isReviewing } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { href, keyHref, navigate, route } from "../../state/router";
import { identity } from "../../state/session";
import {
  Badge,
  Button,
  Card,
  Diff,
  ErrorNotice,
  FlagWords,
  Form,
  Loaded,
  Notice,
  Paged,
  PageHeader,
  Table,
  Value,
} from "../../ui";
import { EffectBadge } from "../changes/difference";
import { TemporaryValues } from "../changes/scheduled";
import { type Comparison, compare, type Difference, draftPromotion } from "./comparison";
import { PrefixField } from "./prefix-field";
import "./compare.css";

const nameOf = ({ name }: Difference): string => showKey(name).replace(/^env\//, "");

export default function Compare() {
  const { source = "", target = "" } = route.value.query;
  const [typed, setTyped] = useState({ source, target });
  useLayoutEffect(() => setTyped({ source, target }), [source, target]);
  const field = (name: keyof typeof typed) => ({
    value: typed[name],
    onChange: (value: string) => setTyped((other) => ({ ...other, [name]: value })),
  });
  return (
    <>
      <PageHeader title="Compare">
        Compare any two prefixes, and promote single fields. Whole rows are promoted in an application's table.
      </PageHeader>
      <Form class="toolbar" onSubmit={() => navigate(href("compare", typed))}>
        <PrefixField label="Source" placeholder="For example, /shop/staging/" {...field("source")} />
        <PrefixField label="Target" placeholder="For example, /shop/prod/" {...field("target")} />
        <Button submit>Compare</Button>
      </Form>
      {source && target && <Result key={`${source} ${target}`} source={parseKey(source)} target={parseKey(target)} />}
    </>
  );
}

function Result({ source, target }: Record<"source" | "target", Bytes>) {
  const live = (key: Bytes) => key.startsWith(source) || key.startsWith(target) || target.startsWith(key);
  const only = parseKey(route.value.query.only ?? "");
  const [reveals, setReveals] = useState(false);
  const load = useLoad((signal) => compare(source, target, only ? [only] : [], reveals, signal), [identity.value, only, reveals], { live });
  // The selection stays while the revealed rows load.
  const selection = useState<Set<string>>();
  // The rows of an earlier load may not honour a list that has been damaged since.
  return (
    <Loaded load={load}>
      {(data) => !load.error && <Differences comparison={data} selection={selection} onReveal={() => setReveals(true)} />}
    </Loaded>
  );
}

interface DifferencesProps {
  comparison: Comparison;
  selection: [Set<string> | undefined, (ids: Set<string>) => void];
  onReveal: () => void;
}

function Differences({ comparison, selection, onReveal }: DifferencesProps) {
  const { source, target, revision, differences, obstacle, merge, warnings } = comparison;
  const [initial] = useState(new Set(route.value.query.only ? differences.map(({ id }) => id) : []));
  const [ids = initial, setIds] = selection;
  const open = differences.filter((row) => !obstacle(row));
  const selected = open.filter(({ id }) => ids.has(id));
  const withoutDeletions = open.filter(({ id, after }) => after !== undefined || ids.has(id));
  const select = (rows: Difference[]) => setIds(new Set(rows.map(({ id }) => id)));

  const promote = useAction(async () => {
    await draftPromotion(comparison, await merge(selected));
    isReviewing.value = true;
  });

  function name(row: Difference) {
    const toggle = () => select(ids.has(row.id) ? selected.filter((it) => it !== row) : [...selected, row]);
    return (
      <>
        <label class="checkbox mono">
          <input type="checkbox" checked={ids.has(row.id)} onChange={toggle} />
          {nameOf(row)}
        </label>
        <EffectBadge created={row.before === undefined} deleted={row.after === undefined} />
      </>
    );
  }

  // A leased or sealed row has no values. The plain text on one side of a secret may be the secret.
  const side = (title: string, which: "before" | "after") => ({
    title,
    cell: (row: Difference) => (row.before ?? row.after) !== undefined && <Side row={row} which={which} />,
  });
  const columns = [{ title: "Key or path", cell: name }, side("Source", "after"), side("Target", "before")];
  const others = differences.filter(obstacle);
  const explained = (row: Difference) => (
    <>
      <p class="mono">{nameOf(row)}</p>
      <Badge>{obstacle(row)}</Badge>
    </>
  );
  const otherColumns = [{ title: "Key or path", cell: explained }, ...columns.slice(1)];
  const actions = open.length > 0 && (
    <>
      {selected.length > 0 && <Button onClick={() => select([])}>Select none</Button>}
      <Button onClick={() => select(withoutDeletions)}>Select all but deletions</Button>
      <Button kind="primary" disabled={!selected.length || promote.busy} onClick={promote.run}>
        Add to draft
      </Button>
    </>
  );
  return (
    <div class="compare stack">
      <ErrorNotice error={promote.error} />
      <TemporaryValues keys={prefixRange(source)} revision={revision} />
      <TemporaryValues
        keys={prefixRange(target)}
        revision={revision}
        text="Some values of the target are only temporary, so compare again after their end."
      />
      {warnings.length > 0 && <Notice tone="warn">{warnings.join(" ")}</Notice>}
      {differences.some(({ before, after }) => hasMasked(before) || hasMasked(after)) && (
        <Notice actions={<Button small icon="eye" onClick={onReveal}>Reveal</Button>}>
          Values that look like secrets are hidden.
        </Notice>
      )}
      <Card flush title={`${count(open.length, "difference")} to promote`} actions={actions}>
        <Paged items={open}>
          {(rows) => rows.length > 0 && <Table label="Differences" columns={columns} rows={rows} rowKey={({ id }) => id} />}
        </Paged>
      </Card>
      {others.length > 0 && (
        <details class="card">
          <summary class="card-body">{count(others.length, "other difference")} cannot be promoted here</summary>
          <Paged items={others}>{(rows) => <Table label="Other differences" columns={otherColumns} rows={rows} rowKey={({ id }) => id} />}</Paged>
        </details>
      )}
      <p class="muted">
        <a href={keyHref(target)}>The target's own key</a> lists what is never promoted. Secret variables that both sides have are not compared.
      </p>
    </div>
  );
}

function Side({ row: { key, name, before, after }, which }: { row: Difference; which: "before" | "after" }) {
  const areLists = [before, after].every((value) => value?.startsWith("[") && !hasMasked(value));
  return (
    <FlagWords name={key.endsWith(name) ? key : undefined} before={before} after={after} only={which}>
      <div class={`compare-${which}`}>
        {areLists ? <Diff before={before} after={after} /> : <Value value={which === "before" ? before : after} />}
      </div>
    </FlagWords>
  );
}
