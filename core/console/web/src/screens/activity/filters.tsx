import { useLayoutEffect, useState } from "preact/hooks";
import { EMPTY, parseKey, showKey } from "../../lib/bytes";
import { href, navigate, route } from "../../state/router";
import { Button, Form, Select, TextField } from "../../ui";
import { parentOf, prefixOf, titleOf, useDeclared } from "../applications/environments";

const MINUTE_MS = 60_000;

/** Returns the first or last millisecond of a minute. The result is positive, because 0 would mean no bound. */
export function timeBound(text: string | undefined, edge: "first" | "last"): bigint | undefined {
  const start = Math.floor(Date.parse(text ?? "") / MINUTE_MS) * MINUTE_MS;
  return Number.isNaN(start) ? undefined : BigInt(Math.max(1, edge === "first" ? start : start + MINUTE_MS - 1));
}

// The fields show local time. The address has UTC, so that it means the same moment to a colleague elsewhere.
const toUtc = (local: string): string | undefined => new Date(local).toJSON()?.replace(":00.000", "");

function toLocal(utc = ""): string {
  const date = new Date(utc);
  return new Date(date.getTime() - date.getTimezoneOffset() * MINUTE_MS).toJSON()?.slice(0, 16) ?? "";
}

export function Filters() {
  const { prefix = "", author = "", from, to } = route.value.query;
  const applied = { prefix, author, from: toLocal(from), to: toLocal(to) };
  const [typed, setTyped] = useState<Partial<typeof applied>>({});
  useLayoutEffect(() => setTyped({}), [prefix, author, from, to]);
  const values = { ...applied, ...typed };
  const field = (name: keyof typeof applied) => ({
    value: values[name],
    onChange: (value: string) => setTyped((others) => ({ ...others, [name]: value })),
  });
  const apply = () => navigate(href("activity", { ...values, from: toUtc(values.from), to: toUtc(values.to) }));
  const [isUnfolded, setUnfolded] = useState(false);
  const isFolded = !isUnfolded && !author && !from && !to;
  const declared = useDeclared()?.map(prefixOf) ?? [];
  const places = new Set([...declared, ...declared.map(parentOf).filter((each) => each !== "/"), parseKey(prefix), EMPTY].sort());
  return (
    <Form class={`toolbar activity-filters ${isFolded ? "folded" : ""}`} onSubmit={apply}>
      {declared.length > 0 && (
        <Select
          label="Application"
          value={prefix}
          options={[...places].map((each) => [showKey(each), each ? titleOf(each) : "All"])}
          onChange={(prefix) => navigate(href("activity", { prefix, author, from, to }))}
        />
      )}
      <TextField mono label="Prefix" placeholder="All keys" {...field("prefix")} />
      <TextField label="Author" placeholder="Anybody" {...field("author")} />
      <TextField type="datetime-local" label="From" {...field("from")} />
      <TextField type="datetime-local" label="Until" {...field("to")} />
      <div class="row">
        <Button submit icon="search">
          Filter
        </Button>
        {Object.values(applied).some(Boolean) && (
          <a class="button" href={href("activity")}>
            Clear
          </a>
        )}
      </div>
      {isFolded && (
        <div class="unfold">
          <Button onClick={() => setUnfolded(true)}>More filters</Button>
        </div>
      )}
    </Form>
  );
}
