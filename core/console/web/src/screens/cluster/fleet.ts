import { call, type HostReport, type Traffic } from "../../api";

/** The most urgent first. */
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

/** Needs the root role. */
export async function loadFleet(signal: AbortSignal): Promise<Fleet> {
  const revision = (await call("maintenance/status", {}, { signal })).header?.revision ?? 0n;
  const list = await call("hosts/list", {}, { signal });
  const hosts = list.hosts.flatMap(({ report, user, silent_ms, state }) => {
    if (!report || state === "replaced" || (report.stopped && report.container)) return [];
    if (report.cluster_id !== list.cluster_id) report.revision = 0n;
    return {
      ...report,
      id: `${report.instance} ${user}`,
      user,
      silent_ms,
      state: state as Host["state"],
    };
  });
  // A write must not reorder the healthy hosts.
  const rank = ({ state }: Host) => STATES.indexOf(state === "updating" ? "current" : state);
  hosts.sort((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name) || a.id.localeCompare(b.id));
  return { revision, hosts, incomplete: list.incomplete, traffic: list.traffic };
}
