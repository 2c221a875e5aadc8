import type { NodeStatus } from "../../api";
import { count } from "../../lib/format";
import { href } from "../../state/router";
import { Card, Loaded, Notice } from "../../ui";
import { troublesOf, useStatus } from "../cluster/health";

const FINDINGS_SHOWN = 5;

const goneNotice = ({ name }: NodeStatus, at: number) => (
  <Notice key={at} tone="warn">
    <strong>Host {name} is not reporting</strong>
  </Notice>
);

/** Shows the verdict of `cfgctl cluster status`. */
export function HostsCard() {
  return (
    <Card title="Hosts" actions={<a href={href("cluster", { tab: "hosts" })}>All hosts</a>}>
      <Loaded load={useStatus()}>
        {({ healthy, findings, hosts, has_tokens }) => {
          // A manual cluster has no list of the hosts that it should have, so one that is gone causes no finding.
          const gone = has_tokens ? [] : hosts.filter(({ state, retired }) => state === "gone" && !retired);
          const troubles = [...troublesOf(findings), ...gone.map(goneNotice)];
          return (
            <>
              <p class="muted">The cluster is {healthy ? "healthy" : "unhealthy"}.</p>
              {troubles.slice(0, FINDINGS_SHOWN)}
              {troubles.length > FINDINGS_SHOWN && <a href={href("cluster", { tab: "health" })}>and {count(troubles.length - FINDINGS_SHOWN, "more finding")}</a>}
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}
