// A key range in the terms in which people choose and read it.
import { EMPTY, parseKey, prefixRange, type Range, selectedRanges, showKey } from "../../lib/bytes";
import { Select, TextField } from "../../ui";

export interface Scope {
  kind: "prefix" | "key" | "range" | "all";
  start: string;
  end: string;
}

export const NEW_SCOPE: Scope = { kind: "prefix", start: "", end: "" };
const ALL = prefixRange(EMPTY);
const KINDS: [Scope["kind"], string][] = [
  ["prefix", "A prefix"],
  ["key", "One key"],
  ["range", "A range"],
  ["all", "All keys"],
];
const START_LABELS = { prefix: "Prefix", key: "Key", range: "First key" };

export function scopeOf({ key, range_end }: Range): Scope {
  const [start, endless] = [showKey(key), range_end === ALL.range_end];
  if (!range_end || range_end === `${key}\0`) return { kind: "key", start, end: "" };
  if (endless && key <= ALL.key) return { kind: "all", start: "", end: "" };
  if (prefixRange(key).range_end === range_end) return { kind: "prefix", start, end: "" };
  return { kind: "range", start, end: endless ? "" : showKey(range_end) };
}

export function rangeOf({ kind, start, end }: Scope): Range {
  if (kind === "all") return ALL;
  if (kind === "prefix") return prefixRange(parseKey(start));
  return { key: parseKey(start), range_end: kind === "key" ? EMPTY : parseKey(end) || ALL.range_end };
}

/** The ranges to grant for a scope. */
export const rangesToGrant = (scope: Scope): Range[] => (scope.kind === "prefix" ? selectedRanges(parseKey(scope.start)) : [rangeOf(scope)]);

export function showRange(range: Range): string {
  const { kind, start, end } = scopeOf(range);
  if (kind === "range") return end ? `from ${start} to before ${end}` : `from ${start} on`;
  return { all: "all keys", prefix: `${start}*`, key: `only ${start}` }[kind];
}

export function ScopeFields({ value, onChange }: { value: Scope; onChange: (scope: Scope) => void }) {
  const { kind, start, end } = value;
  return (
    <div class="columns">
      <Select label="Applies to" options={KINDS} value={kind} onChange={(kind) => onChange({ ...value, kind })} />
      {kind !== "all" && (
        <TextField
          mono
          required
          label={START_LABELS[kind]}
          value={start}
          onChange={(start) => onChange({ ...value, start })}
        />
      )}
      {kind === "range" && (
        <TextField
          mono
          label="End"
          hint="The first key after the range. Leave it empty for no end."
          value={end}
          onChange={(end) => onChange({ ...value, end })}
        />
      )}
    </div>
  );
}
