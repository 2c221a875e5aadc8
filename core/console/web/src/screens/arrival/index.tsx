// Says "Live on 2 of 2 hosts", or what is outdated or overridden.
import { useState } from "preact/hooks";
import type { Environment } from "../../api";
import { type Bytes, EMPTY, prefixRange } from "../../lib/bytes";
import { capitalised, count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { href, route } from "../../state/router";
import { mayWrite, mayWriteAllBelow } from "../../state/session";
import { Badge, Dialog, LoadError, Notice, type Tone, withCode } from "../../ui";
import { environmentOf, environmentPrefix, prefixOf, titleOf, useDeclared, variableKey } from "../applications/environments";
import { type Host, type Hosts, isCurrent, loadHosts, nameOf, type Subject } from "./hosts";
import "./arrival.css";

const HOSTS_NAMED = 2;
const MAX_PLACES = 8;
const CAUSES: Record<string, string> = { override: "overridden", arriving: "updating", silent: "not reporting", release: "in a release" };

function stateOf({ state, findings }: Host): string {
  const overridden = findings.find(({ cause }) => cause === "override");
  return CAUSES[(overridden ?? findings[0])?.cause ?? ""] ?? state;
}

function summarise({ hosts, incomplete }: Hosts): { text: string; tone: Tone } {
  if (!hosts.length) return { text: incomplete ? "Waiting for the hosts" : "No host is linked", tone: "neutral" };
  const others = hosts.filter((host) => !isCurrent(host));
  if (others.length && !incomplete && others.every(({ findings }) => findings.length && findings.every(({ cause }) => cause === "release"))) {
    return { text: `A release runs on ${others.length} of ${count(hosts.length, "host")}`, tone: "neutral" };
  }
  const parts = [`Live on ${hosts.length - others.length} of ${count(hosts.length, "host")}`];
  parts.push(...others.slice(0, HOSTS_NAMED).map((host) => `${nameOf(host)} is ${stateOf(host)}`));
  if (incomplete) parts.push("some may be missing");
  const warnings = hosts.flatMap((host) => host.warnings);
  if (warnings.length) parts.push(count(warnings.length, "warning"));
  const text = parts.join(" · ");
  if (warnings.length || others.some((host) => stateOf(host) !== CAUSES.arriving)) return { text, tone: "warn" };
  return { text, tone: others.length || incomplete ? "neutral" : "good" };
}

/** Hosts report a change at once, and otherwise every five seconds. The home page asks for many environments. */
function pauseMs(last?: Hosts | null): number {
  if (last?.hosts.some((host) => stateOf(host) === CAUSES.arriving)) return 1000;
  return route.peek().screen === "overview" ? 15_000 : 4000;
}

function Arrival({ title, subject }: { title: string; subject: Subject }) {
  const { environment, keys, revision } = subject;
  const [isOpen, setOpen] = useState(false);
  const { data, error } = useLoad((signal) => loadHosts(subject, signal), [environment, keys?.key, revision], {
    live: (key) => key.startsWith(keys?.key ?? `/${environment}/`),
    pollMs: pauseMs,
  });
  // After a failure, the last answer may no longer be true.
  if (error || !data) return <span class="arrival">{error ? "The hosts cannot be checked" : "Checking the hosts…"}</span>;
  const { text, tone } = summarise(data);
  return (
    <>
      <button type="button" class="arrival" data-tone={tone} aria-haspopup="dialog" onClick={() => setOpen(true)}>
        {text}
      </button>
      {isOpen && (
        <Dialog title={`Hosts of ${title}`} onClose={() => setOpen(false)}>
          <HostList {...data} />
          {environment && (
            <p class="muted">
              This list cannot see exported copies, or PHP without the extension. <a href={href("start", { link: environment })}>Link a server</a>
            </p>
          )}
        </Dialog>
      )}
    </>
  );
}

function HostList({ hosts, incomplete }: Hosts) {
  return (
    <>
      {incomplete && <Notice>The member may not know all hosts, because {incomplete}.</Notice>}
      {!hosts.length && <p>No running host links it, so its application has its values from elsewhere.</p>}
      {[...hosts.filter((host) => !isCurrent(host)), ...hosts.filter(isCurrent)].map((host) => (
        <div key={`${host.name} ${host.data_dir}`} class="field">
          <p class="row">
            <strong title={host.data_dir}>{nameOf(host)}</strong>
            {isCurrent(host) ? <Badge tone="good">Live</Badge> : <Badge tone="warn">{capitalised(stateOf(host))}</Badge>}
          </p>
          {host.requests.map(({ message }) => (
            <p key={message} class="muted">
              {message}
            </p>
          ))}
          {[...host.findings, ...host.warnings].map(({ message, next_step }) => (
            <p key={message}>
              {withCode(message)}
              <br />
              <small>Next: {withCode(next_step)}</small>
            </p>
          ))}
        </div>
      ))}
    </>
  );
}

/** The server tells only those who may change the values. */
const nameToAsk = (environment?: Environment) => (environment && mayWriteAllBelow(variableKey(environment, "")) ? environment.name : undefined);

interface EnvironmentProps {
  prefix: Bytes;
  declared: Environment[];
  /** It also has flags or settings. */
  hasOtherKeys?: boolean;
}

export function ArrivalInEnvironment({ prefix, declared, hasOtherKeys }: EnvironmentProps) {
  const environment = nameToAsk(declared.find((each) => prefixOf(each) === prefix));
  const keys = hasOtherKeys && mayWriteAllBelow(prefix) ? prefixRange(prefix) : undefined;
  return environment || keys ? <Arrival title={titleOf(prefix)} subject={{ environment, keys }} /> : null;
}

/** Names the hosts that link a variable's environment, or that may read another key. */
export function Readers({ name, environment }: { name: Bytes; environment?: Environment }) {
  const subject = environment ? { environment: environment.name } : { keys: { key: name, range_end: EMPTY } };
  const mayAsk = environment ? !!nameToAsk(environment) : mayWrite(name);
  const { data, error } = useLoad(async (signal) => (mayAsk ? loadHosts(subject, signal) : null), [name], { live: false, pollMs: pauseMs });
  if (error || !data) return <LoadError error={error} />;
  const names = data.hosts.map((host) => nameOf(host) + (isCurrent(host) ? "" : ` (${stateOf(host)})`));
  return (
    <p>
      {names.length ? `${count(names.length, "host gets", "hosts get")} it: ${names.join(", ")}` : "No host gets it"}
      {data.incomplete && " · some may be missing"}
    </p>
  );
}

/** Follows a write, with one line for each of its environments. */
export function ArrivalOfKeys({ keys, revision }: { keys: Bytes[]; revision?: bigint }) {
  const declared = useDeclared();
  if (!declared) return null;
  const subjects = new Map<Bytes, Subject>();
  for (const key of keys.filter(mayWrite)) {
    const prefix = environmentPrefix(key, declared) ?? EMPTY;
    const subject = subjects.get(prefix) ?? { revision };
    const environment = environmentOf(key, declared);
    if (environment) subject.environment = nameToAsk(environment);
    else subject.keys = prefix && mayWriteAllBelow(prefix) ? prefixRange(prefix) : { key, range_end: EMPTY };
    if (subject.environment || subject.keys) subjects.set(prefix, subject);
  }
  return [...subjects].slice(0, MAX_PLACES).map(([prefix, subject]) => (
    <div key={prefix} class="row">
      {subjects.size > 1 && (prefix ? titleOf(prefix) : "Other keys")}
      <Arrival title={prefix ? titleOf(prefix) : "this change"} subject={subject} />
    </div>
  ));
}
