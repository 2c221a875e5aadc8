// Who has revealed an application's secrets, as `cfgctl env access --reveals` says.
import { call, type RecordedReveal } from "../../api";
import { count, formatNumber } from "../../lib/format";
import { visible } from "../../lib/values";
import { useLoad } from "../../state/load";
import { Card, type Column, Loaded, Notice, Paged, showWithZone, Table, Time } from "../../ui";
import { RULES_POLL_MS } from "../keys/protection";
import { ownName } from "./team";

const COLUMNS: Column<RecordedReveal>[] = [
  { title: "Person", cell: ({ person, place }) => <span title={place}>{visible(person || place)}</span> },
  { title: "Environment", cell: ({ environment }) => ownName(environment) || "All" },
  { title: "Secrets", cell: ({ environment, names }) => (environment ? <code>{names.join(", ")}</code> : "The recovery key") },
  { title: "Last time", cell: ({ last_unix_ms }) => <Time unixMs={last_unix_ms} /> },
  { title: "Times", kind: "number", cell: ({ count }) => formatNumber(count) },
];

export function Reveals({ environments }: { environments: string[] }) {
  async function read(signal: AbortSignal) {
    const record = await call("readers/reveals", {}, { signal });
    const own = record.reveals.filter(({ environment }) => !environment || environments.includes(environment));
    return { ...record, reveals: own.sort((a, b) => Number(b.last_unix_ms - a.last_unix_ms)) };
  }
  return (
    <Card flush title="Who has revealed secrets">
      <Loaded load={useLoad(read, [environments.join()], { live: false, pollMs: RULES_POLL_MS })}>
        {({ reveals, gaps, since_unix_ms }) => (
          <>
            {gaps.length > 0 && (
              <Notice tone="warn">
                The record has {count(gaps.length, "gap")}, which <code>sudo cfgctl env access --reveals</code> explains.
              </Notice>
            )}
            {reveals.length > 0 && <Paged items={reveals}>{(rows) => <Table label="Reveals" columns={COLUMNS} rows={rows} rowKey={(row) => rows.indexOf(row)} />}</Paged>}
            <p class="card-body muted">
              {!reveals.length && "No reveal is recorded. "}
              {since_unix_ms ? `The record begins on ${showWithZone(since_unix_ms)}.` : "The record has not begun yet."} The Unix users of linked programs read
              secrets without a record; <code>sudo cfgctl env access {environments[0]}</code> lists those of one environment.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}
