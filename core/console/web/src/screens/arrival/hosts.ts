// Asks the server which hosts have the stored values. For variables, these are the facts of `cfgctl env status`.
import { Code, call, type EnvironmentOnHost, hasCode, type KnownHost, type UsageFinding } from "../../api";
import type { Range } from "../../lib/bytes";

export interface Subject {
  /** Asks for the processes that use its variables. */
  environment?: string;
  /** Asks for the hosts that may read these flags or settings. */
  keys?: Range;
  /** A write that those hosts must have reported. */
  revision?: bigint;
}

export type Host = Omit<EnvironmentOnHost, "current">;

export interface Hosts {
  hosts: Host[];
  /** Why hosts may be missing. */
  incomplete: string;
}

type Trouble = Omit<UsageFinding, "processes" | "is_transient">;

const DOCTOR = "if this lasts, run `sudo cfgctl doctor` there";
const CONTAINER_LOG = "if this lasts, read the container's log";
const ARRIVING: Trouble = { state: "outdated", cause: "arriving", message: "the last change is still arriving", next_step: DOCTOR };
/** The words for the server's states of a host. */
const TROUBLES: Record<string, Trouble> = {
  stopped: { state: "unknown", cause: "silent", message: "its cfgstored has stopped, and its sites keep their last values", next_step: "start cfgstored there" },
  silent: { state: "unknown", cause: "silent", message: "the host has stopped reporting", next_step: DOCTOR },
  behind: { state: "outdated", cause: "old_values", message: "the host has old flags and settings", next_step: DOCTOR },
};

function readerOf({ report, state }: KnownHost, revision = 0n): Host | undefined {
  // A container's programs end before its agent.
  if (!report || state === "replaced" || (report.stopped && report.container)) return;
  const trouble = state === "updating" && report.revision < revision ? ARRIVING : TROUBLES[state];
  const findings = trouble ? [{ ...trouble, next_step: report.container ? CONTAINER_LOG : trouble.next_step, processes: 0, is_transient: false }] : [];
  const { name, container_name: container, data_dir } = report;
  return { name, container, data_dir, state: trouble?.state ?? "current", findings, warnings: [], requests: [] };
}

/** A container that has taken over an identity in its volume has the name of an earlier one. */
export const nameOf = ({ name, container }: Host): string => (name.startsWith(container) ? name : `${name} (container ${container})`);

export const isCurrent = ({ state }: Host): boolean => state === "current";

/** A host may be updating because of other keys. Without the right to read these, it counts as lacking them. */
async function lastWrite(keys: Range, signal: AbortSignal): Promise<bigint> {
  try {
    const { kvs } = await call("kv/range", { ...keys, keys_only: true, limit: 1n, sort_target: "MOD", sort_order: "DESCEND" }, { signal });
    return kvs[0]?.mod_revision ?? 0n;
  } catch (error) {
    if (hasCode(error, Code.PermissionDenied)) return 2n ** 63n;
    throw error;
  }
}

export async function loadHosts({ environment, keys, revision }: Subject, signal: AbortSignal): Promise<Hosts> {
  const [linked, checked] = await Promise.all([
    environment ? call("hosts/environment", { environment }, { signal }) : undefined,
    keys && call("hosts/check", { ...keys, revision, with_states: true }, { signal }),
  ]);
  const followsWrite = revision !== undefined;
  if (keys && checked?.hosts.some(({ state }) => state === "updating")) revision ??= await lastWrite(keys, signal);
  const readers = checked?.hosts.flatMap((host) => readerOf(host, revision) ?? []) ?? [];
  if (!linked) return { hosts: readers, incomplete: checked?.incomplete ?? "" };
  // A host needs no link to read flags, so one that is in trouble counts even without a link.
  const hosts: Host[] = linked.hosts;
  for (const reader of readers.filter((each) => !isCurrent(each))) {
    const known = hosts.find(({ name, data_dir }) => name === reader.name && data_dir === reader.data_dir);
    // Every host is updating for a moment after each write, which would make a column's total jump.
    const isInTrouble = followsWrite || reader.findings[0]?.cause !== ARRIVING.cause;
    if (!known && isInTrouble) hosts.push(reader);
    else if (known && isCurrent(known)) Object.assign(known, { state: reader.state, findings: reader.findings });
  }
  // A container can start from an exported copy, so an outdated one counts as a host.
  if (linked.warnings.length)
    hosts.push({ name: "exported copy", container: "", data_dir: "", state: "outdated", findings: linked.warnings, warnings: [], requests: [] });
  return { hosts, incomplete: linked.incomplete || (checked?.incomplete ?? "") };
}
