// Promotes rows of the table from one environment to another, by the rules of `cfgctl promote --only`.
import { useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { count } from "../../lib/format";
import { draftByKey } from "../../state/draft";
import { useLoad } from "../../state/load";
import { Dialog, Loaded, Notice, Select } from "../../ui";
import { type Comparison, compare, type Difference, draftPromotion } from "../compare/comparison";
import type { Contents } from "./contents";
import { lastName } from "./environments";
import type { Row } from "./rows";
import { isHidden } from "./stage";

const SAME = "It is the same already";

interface PromoteProps {
  contents: Contents;
  rows: Row[];
  source: Bytes;
  target: Bytes;
  onPromoted: () => void;
  onClose: () => void;
}

interface Verdict {
  row: Row;
  taken: Difference[];
  /** Why the row, or a part of it, stays as it is. */
  remark?: string;
}

function verdictOn(row: Row, comparison: Comparison, { entries }: Contents): Verdict {
  const { source, target } = comparison;
  const own = comparison.differences.filter(({ key }) => key === target + row.path);
  // As in cfgctl, a promotion deletes nothing.
  const taken = own.filter((difference) => !comparison.obstacle(difference) && difference.after !== undefined);
  const original = entries.get((source + row.path) as Bytes);

  let remark = own.map(comparison.obstacle).find(Boolean);
  if (draftByKey.value.has((source + row.path) as Bytes)) remark = `Save your draft's change in ${lastName(source)} first`;
  else if (!original) remark = `${lastName(source)} lacks it`;
  else if (row.kind === "variables" && !taken.length && [original, entries.get((target + row.path) as Bytes)].some(isHidden)) {
    remark = "A secret: give each environment its own, or use “Also in” in its cell";
  } else if (!own.length) remark = SAME;
  else if (taken.length < own.length) remark ??= `The fields that only ${lastName(target)} has stay`;
  return { row, taken, remark };
}

const line = ({ row, taken, remark }: Verdict) => (
  <p key={row.id}>
    <strong>{row.name}</strong> {taken.length ? `is promoted${remark ? " in part" : ""}.` : "stays."} {remark && <small>{remark}.</small>}
  </p>
);

export function PromoteRows({ contents, rows, onPromoted, onClose, ...first }: PromoteProps) {
  const [source, setSource] = useState(first.source);
  const [target, setTarget] = useState(first.target);
  async function read(signal: AbortSignal) {
    if (source === target) throw new Error("Choose two different environments.");
    return compare(source, target, rows.map(({ path }) => path), false, signal);
  }
  const load = useLoad(read, [source, target], { live: (key) => key.startsWith(source) || key.startsWith(target) });
  const comparison = load.error ? undefined : load.data;
  const verdicts = comparison ? rows.map((row) => verdictOn(row, comparison, contents)) : [];
  // Equal rows would bury the others.
  const listed = verdicts.filter(({ remark }) => remark !== SAME).sort((a, b) => Number(!a.taken.length) - Number(!b.taken.length));
  const promoted = verdicts.flatMap(({ taken }) => taken);

  async function promote() {
    if (comparison) await draftPromotion(comparison, await comparison.merge(promoted), comparison.warnings);
    onPromoted();
  }
  const options = contents.environments.map((prefix): [Bytes, string] => [prefix, lastName(prefix)]);
  return (
    <Dialog title={`Promote ${rows.length === 1 ? rows[0]?.name : count(rows.length, "row")}`} action="Add to draft" disabled={!promoted.length} onSubmit={promote} onClose={onClose}>
      <div class="toolbar">
        <Select label="From" value={source} options={options} onChange={setSource} />
        <Select label="To" value={target} options={options} onChange={setTarget} />
      </div>
      {!!comparison?.warnings.length && <Notice tone="warn">{comparison.warnings.join(" ")}</Notice>}
      <Loaded load={load}>{() => listed.map(line)}</Loaded>
      {verdicts.length > listed.length && <p class="muted">{count(verdicts.length - listed.length, "row is", "rows are")} the same already.</p>}
    </Dialog>
  );
}
