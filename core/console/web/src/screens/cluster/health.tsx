import { type ClusterFinding, call, type NodeStatus } from "../../api";
import { useLoad } from "../../state/load";
import { Badge, Card, Loaded, Notice, Table, Time, type Tone, withCode } from "../../ui";
import { JoinCommand } from "./commands";
import { Figure, Pager, POLLED, pageOf } from "./parts";

const TONES: Record<string, Tone> = { up: "good", advice: "info", warning: "warn", gone: "warn", unknown: "neutral" };
const day = (secs: bigint) => (secs ? new Date(Number(secs) * 1000).toISOString().slice(0, 10) : "None");
const rank = ({ state, retired }: NodeStatus) => (retired ? 2 : Number(state === "up"));
export const useStatus = () => useLoad(loadStatus, [], POLLED);

/** Finished jobs would fill many pages, so a long list omits them, as in `cfgctl cluster status`. */
async function loadStatus(signal: AbortSignal) {
  const status = await call("nodes/status", {}, { signal });
  return { ...status, hosts: status.hosts.filter(({ retired }) => !retired || status.hosts.length <= 8) };
}

const notice = ({ level, message, remedy }: ClusterFinding) => (
  <Notice key={message} tone={TONES[level] ?? "bad"}>
    <strong>{withCode(message.charAt(0).toUpperCase() + message.slice(1))}</strong>
    {remedy && <div>Next: {withCode(remedy)}</div>}
  </Notice>
);

export const troublesOf = (findings: ClusterFinding[]) => findings.filter(({ level }) => level !== "advice").map(notice);

export function Troubles() {
  return <>{troublesOf(useStatus().data?.findings ?? [])}</>;
}

export function Health() {
  return (
    <Loaded load={useStatus()}>
      {({ healthy, failures_tolerated, members, hosts, findings, has_tokens, ca_expires, last_backup }) => (
        <>
          <dl class="cluster-figures">
            <Figure label="Status" value={healthy ? "Healthy" : "Unhealthy"}>
              Members that can fail now: {failures_tolerated}
            </Figure>
            <Figure label="CA expires" value={day(ca_expires)}>
              {has_tokens && "Certificates are renewed automatically"}
            </Figure>
            <Figure label="Last backup" value={day(last_backup)}>
              {last_backup > 0 && <Time unixMs={last_backup * 1000n} />}
            </Figure>
          </dl>
          {findings.map(notice)}
          <Card flush title="Members and hosts" actions={<Pager total={members.length + hosts.length} />}>
            <Table
              label="Members and hosts"
              rows={pageOf([...members, ...[...hosts].sort((a, b) => rank(a) - rank(b))])}
              rowKey={(node) => `${members.indexOf(node)} ${hosts.indexOf(node)}`}
              columns={[
                { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                { title: "Role", cell: ({ role }) => role },
                { title: "State", cell: ({ state }) => <Badge tone={TONES[state] ?? "bad"}>{state}</Badge> },
                { title: "Certificate expires", cell: ({ certificate_expires: end }) => end > 0 && day(end) },
                { title: "Lag", kind: "number", cell: ({ lag, version }) => version && String(lag) },
              ]}
            />
          </Card>
          {has_tokens && <JoinCommand />}
        </>
      )}
    </Loaded>
  );
}
