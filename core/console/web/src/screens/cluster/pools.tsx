import { useState } from "preact/hooks";
import type { PoolTraffic, Traffic } from "../../api";
import { count, formatNumber } from "../../lib/format";
import { useLoad } from "../../state/load";
import { route, setQuery } from "../../state/router";
import { Badge, Card, type Column, Empty, Loaded, Select, Table } from "../../ui";
import { Chart, STEP_SECS } from "./chart";
import { type Fleet, isReporting, loadFleet } from "./fleet";
import { MarkList, useMarks } from "./marks";
import { Pager, POLLED, pageOf } from "./parts";

/** The pools of one name on all hosts. */
interface Pool {
  name: string;
  hosts: number;
  processes: number;
  oldestRevision?: bigint;
  requests: number;
  errors: number;
}

const sum = (counts: number[]) => counts.reduce((total, count) => total + count, 0);

function poolsOf({ hosts, traffic }: Fleet, steps: number): Pool[] {
  const pools = new Map<string, Pool>();
  function named(name: string) {
    const pool = pools.get(name) ?? { name, hosts: 0, processes: 0, requests: 0, errors: 0 };
    pools.set(name, pool);
    return pool;
  }
  for (const { name, processes, revision } of hosts.filter(isReporting).flatMap((host) => host.pools)) {
    const pool = named(name);
    pool.hosts++;
    pool.processes += processes;
    if (revision < (pool.oldestRevision ?? Infinity)) pool.oldestRevision = revision;
  }
  for (const { name, requests, errors } of traffic?.pools ?? []) {
    Object.assign(named(name), { requests: sum(requests.slice(-steps)), errors: sum(errors.slice(-steps)) });
  }
  return [...pools.values()].sort((a, b) => a.name.localeCompare(b.name));
}

const COLUMNS: Column<Pool>[] = [
  { title: "Pool", cell: ({ name }) => <strong>{name}</strong> },
  { title: "Hosts", kind: "number", cell: ({ hosts }) => formatNumber(hosts) },
  { title: "Processes", kind: "number", cell: ({ processes }) => formatNumber(processes) },
  { title: "Oldest revision", kind: "number", cell: ({ oldestRevision }) => String(oldestRevision || "none") },
  { title: "Requests", kind: "number", cell: ({ requests }) => formatNumber(requests) },
  {
    title: "Errors",
    kind: "number",
    cell: ({ errors }) => (errors ? <Badge tone="bad">{formatNumber(errors)}</Badge> : "0"),
  },
];

function Charts({ traffic, pool, steps }: { traffic: Traffic; pool: string; steps: number }) {
  const length = Math.min(steps, traffic.pools[0]?.requests.length ?? 0);
  const fromUnixSecs = Number(traffic.end_unix_secs) - length * STEP_SECS;
  const chosen = traffic.pools.filter(({ name }) => !pool || name === pool);
  const totals = (countsOf: (pool: PoolTraffic) => number[]) =>
    Array.from({ length }, (_, step) => sum(chosen.map((each) => countsOf(each).at(step - length) ?? 0)));
  // The period moves with each step, which is no reason to load the changes again.
  const [earliest] = useState(Number(traffic.end_unix_secs) - steps * STEP_SECS);
  const load = useMarks(earliest);
  const marks = load.data?.filter(({ unixSecs }) => unixSecs >= fromUnixSecs) ?? [];
  const period = { fromUnixSecs, marks };
  return (
    <>
      <div class="columns">
        <Chart title="Requests per second" colour="accent" counts={totals(({ requests }) => requests)} {...period} />
        <Chart title="Errors per second" colour="bad" counts={totals(({ errors }) => errors)} {...period} />
      </div>
      <Loaded load={load}>{() => <MarkList marks={marks} />}</Loaded>
    </>
  );
}

function Report({ fleet }: { fleet: Fleet }) {
  const minutes = route.value.query.minutes === "5" ? "5" : "30";
  const steps = (Number(minutes) * 60) / STEP_SECS;
  const pools = poolsOf(fleet, steps);
  const names = fleet.traffic?.pools.map(({ name }) => name) ?? [];
  const pool = names.find((name) => name === route.value.query.pool) ?? "";
  return (
    <>
      {fleet.traffic ? (
        <>
          <div class="cluster-filters">
            <Select
              label="Pool"
              value={pool}
              options={["", ...names].map((name) => [name, name || "All pools"])}
              onChange={(pool) => setQuery({ pool })}
            />
            <Select
              label="Period"
              value={minutes}
              options={[
                ["5", "Last 5 minutes"],
                ["30", "Last 30 minutes"],
              ]}
              onChange={(minutes) => setQuery({ minutes })}
            />
          </div>
          <Charts key={steps} traffic={fleet.traffic} pool={pool} steps={steps} />
        </>
      ) : (
        <Card>
          <Empty icon="activity" title="No recent requests">
            Once PHP reads a key through the extension, charts show its requests and errors beside the changes of
            configuration.
          </Empty>
        </Card>
      )}
      {pools.length > 0 && (
        <Card flush title={count(pools.length, "pool")} actions={<Pager total={pools.length} />}>
          <Table label="Pools" rows={pageOf(pools)} rowKey={({ name }) => name} columns={COLUMNS} />
        </Card>
      )}
    </>
  );
}

export function Pools() {
  return <Loaded load={useLoad(loadFleet, [], POLLED)}>{(fleet) => <Report fleet={fleet} />}</Loaded>;
}
