import { call, type HostReport, type Traffic } from "../../api";

/** Two intervals of reports, and one in which another member passes a report on. */
const OVERDUE_MS = 15_000n;
/** Allows for members that measure ages at slightly different moments. */
const SKEW_MS = 1000n;

/** The most urgent first. A host is updating if it follows the store, but has not reported since the last write. */
const STATES = ["behind", "silent", "updating", "current", "stopped"] as const;

export interface Host extends HostReport {
  id: string;
  user: string;
  silent_ms: bigint;
  state: (typeof STATES)[number];
}

export interface Fleet {
  revision: bigint;
  hosts: Host[];
  /** Why hosts may be missing. */
  incomplete: string;
  traffic?: Traffic;
}

export const isReporting = ({ state }: Host): boolean => state !== "silent" && state !== "stopped";

function stateOf(report: HostReport, silentMs: bigint, revision: bigint): Host["state"] {
  if (report.stopped) return "stopped";
  if (silentMs > OVERDUE_MS) return "silent";
  if (report.revision >= revision) return "current";
  return report.revision && report.mirror_age_ms <= OVERDUE_MS ? "updating" : "behind";
}

/** Drops the report that an agent leaves behind when it restarts. */
function withoutReplaced(hosts: Host[]): Host[] {
  const place = ({ name, data_dir, user }: Host) => JSON.stringify([name, data_dir, user]);
  const age = (host: Host) => host.uptime_ms + host.silent_ms;
  const newest = new Map([...hosts].sort((a, b) => Number(age(b) - age(a))).map((host) => [place(host), host]));
  return hosts.filter((host) => {
    const successor = newest.get(place(host)) ?? host;
    return isReporting(host) || successor === host || age(successor) > host.silent_ms + SKEW_MS;
  });
}

/** Needs the root role. */
export async function loadFleet(signal: AbortSignal): Promise<Fleet> {
  const revision = (await call("maintenance/status", {}, { signal })).header?.revision ?? 0n;
  const list = await call("hosts/list", {}, { signal });
  const hosts = list.hosts.flatMap(({ report, user, silent_ms }) => {
    if (!report) return [];
    if (report.cluster_id !== list.cluster_id) report.revision = 0n;
    return {
      ...report,
      id: `${report.instance} ${user}`,
      user,
      silent_ms,
      state: stateOf(report, silent_ms, revision),
    };
  });
  // A write must not reorder the healthy hosts.
  const rank = ({ state }: Host) => STATES.indexOf(state === "updating" ? "current" : state);
  hosts.sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name) || a.id.localeCompare(b.id));
  return { revision, hosts: withoutReplaced(hosts), incomplete: list.incomplete, traffic: list.traffic };
}
