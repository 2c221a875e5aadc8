import { count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { Badge, Card, type Column, Empty, Loaded, Notice, Table } from "../../ui";
import { type Host, loadFleet } from "./fleet";
import { Troubles } from "./health";
import { formatSeconds, Pager, POLLED, pageOf } from "./parts";

const BADGES = {
  current: ["good", "Up to date"],
  updating: ["info", "Updating"],
  behind: ["warn", "Behind"],
  silent: ["bad", "Not responding"],
  stopped: ["neutral", "Stopped"],
} as const;

function HostState({ host }: { host: Host }) {
  const [tone, label] = BADGES[host.state];
  return <Badge tone={tone}>{label}</Badge>;
}

const COLUMNS: Column<Host>[] = [
  {
    title: "Host",
    cell: ({ name, data_dir, labels }) => (
      <>
        <strong>{name}</strong>
        <br />
        <small>{data_dir}</small>
        {labels.length > 0 && (
          <div class="badges">
            {labels.map((label) => (
              <Badge key={label}>{label}</Badge>
            ))}
          </div>
        )}
      </>
    ),
  },
  { title: "State", cell: (host) => <HostState host={host} /> },
  { title: "Revision", kind: "number", cell: ({ revision }) => String(revision || "no data") },
  {
    title: "Last sync",
    kind: "number",
    cell: (host) => `${formatSeconds((host.silent_ms + host.mirror_age_ms) / 1000n)} ago`,
  },
  {
    title: "PHP pools",
    cell: ({ pools }) =>
      pools.map(({ name, revision }) => (
        <div key={name}>
          {name} <small>at revision {String(revision)}</small>
        </div>
      )),
  },
  { title: "User", cell: ({ user }) => user || null },
  { title: "Version", cell: ({ version }) => version },
];

export function Hosts() {
  return (
    <Loaded load={useLoad(loadFleet, [], POLLED)}>
      {({ hosts, revision, incomplete }) => (
        <>
          <Troubles />
          {incomplete && <Notice tone="warn">Some hosts may be missing, because {incomplete}.</Notice>}
          <Card flush title={count(hosts.length, "host")} actions={<Pager total={hosts.length} />}>
            {hosts.length ? (
              <Table label="Hosts" rows={pageOf(hosts)} rowKey={({ id }) => id} columns={COLUMNS} />
            ) : (
              <Empty icon="cluster" title="No host has reported">
                A host appears when its agent starts, or when a program there first reads a key.
              </Empty>
            )}
          </Card>
          <p class="muted">
            The store is at revision {String(revision)}. Hosts report every five seconds. An idle pool shows the
            revision of its last request.
          </p>
        </>
      )}
    </Loaded>
  );
}
