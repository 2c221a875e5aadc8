import { count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Card, Loaded } from "../../ui";
import { loadFleet } from "../cluster/fleet";
import { HostState } from "../cluster/hosts";
import { POLLED } from "../cluster/parts";

const HOSTS_SHOWN = 5;

export function HostsCard() {
  return (
    <Card flush title="Hosts" actions={<a href={href("cluster", { tab: "hosts" })}>All hosts</a>}>
      <Loaded load={useLoad(loadFleet, [], POLLED)}>
        {({ hosts, incomplete }) => {
          const running = hosts.filter(({ state }) => state !== "stopped");
          const late = running.filter(({ state }) => state === "behind" || state === "silent");
          return (
            <ul class="entries" aria-label="Hosts">
              <li class="muted">
                {late.length
                  ? `${late.length} of ${count(running.length, "host")} may serve old values.`
                  : `${count(running.length, "host reports", "hosts report")}, and none is behind.`}
                {incomplete && " Some hosts may be missing from this list."}
              </li>
              {late.slice(0, HOSTS_SHOWN).map((host) => (
                <li key={host.id} class="row">
                  <div class="entry-text">
                    <strong>{host.name}</strong>
                    <small>
                      {host.data_dir} · {host.revision ? `revision ${host.revision}` : "no data"}
                    </small>
                  </div>
                  <HostState host={host} />
                </li>
              ))}
            </ul>
          );
        }}
      </Loaded>
    </Card>
  );
}
