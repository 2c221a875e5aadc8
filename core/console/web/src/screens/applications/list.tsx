// The applications on the home page, and the search through all of them.
import { call, type Environment, type ProtectionRule } from "../../api";
import { type Bytes, EMPTY, protects, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import { useLoad, useSettled } from "../../state/load";
import { href, route, setQuery } from "../../state/router";
import { identity, mayReadKeys } from "../../state/session";
import { Card, Empty, EnvironmentBadge, LoadError, Loaded, Paged, TextField } from "../../ui";
import { ArrivalInEnvironment } from "../arrival";
import { isUnderFlags } from "../../lib/flag-folder";
import { findDescribed } from "../keys/described";
import { collect } from "../keys/pages";
import { loadProtection, RULES_POLL_MS } from "../keys/protection";
import { hasOtherKeys } from "./contents";
import {
  applicationHref,
  environmentOf,
  isEnvironment,
  lastName,
  listDeclared,
  placeOf,
  prefixOf,
  readLayout,
  rowHref,
  titleOf,
} from "./environments";
import "./applications.css";

const ROOT = "/" as Bytes;
const MAX_ENTRIES = 2000;
const MAX_MATCHES = 1000;
const ENVIRONMENTS_SHOWN = 8;

interface Known {
  declared: Environment[];
  rules: ProtectionRule[];
}

async function readTop(signal: AbortSignal) {
  const list = async (prefix: Bytes) =>
    (await call("keys/list", { prefix, limit: MAX_ENTRIES }, { signal })).entries.map(({ name }) => name);
  const [declared, rules, slashed, bare] = await Promise.all([
    listDeclared(),
    loadProtection(signal),
    list(ROOT),
    list(EMPTY),
  ]);
  function below(prefix: Bytes, names: Bytes[]) {
    const { applications } = readLayout(prefix, names, declared);
    return names.some((name) => name !== ROOT && !applications.includes(name))
      ? [...applications, prefix]
      : applications;
  }
  return { declared, rules, prefixes: [...below(ROOT, slashed), ...below(EMPTY, bare)] };
}

export function Applications() {
  const { q = "" } = route.value.query;
  const text = useSettled(q.trim(), 150);
  return (
    <Loaded load={useLoad(readTop, [identity.value], { pollMs: RULES_POLL_MS })}>
      {({ prefixes, ...known }) =>
        !prefixes.length ? (
          <NoApplications />
        ) : (
          <>
            <div class="toolbar application-filters">
              <TextField
                type="search"
                label="Filter"
                placeholder="Find an application, flag, setting or variable"
                value={q}
                onChange={(q) => setQuery({ q })}
              />
            </div>
            <Paged items={prefixes.filter((prefix) => titleOf(prefix).toLowerCase().includes(text.toLowerCase()))}>
              {(shown) => (
                <ul class="application-cards" aria-label="Applications">
                  {shown.map((prefix) => (
                    <Cards key={prefix} prefix={prefix} {...known} />
                  ))}
                </ul>
              )}
            </Paged>
            {text && <Matches text={text} {...known} />}
          </>
        )
      }
    </Loaded>
  );
}

function NoApplications() {
  const { root } = identity.value;
  const action = (
    <a class={root ? "button primary" : "button"} href={href(root ? "start" : "access")}>
      {root ? "Add your first application" : "See your permissions"}
    </a>
  );
  const refusal = mayReadKeys() ? "There are no keys that you may read yet" : "You may not read any key";
  return (
    <Card>
      <Empty icon={root ? "overview" : "lock"} title={root ? "Welcome to cfgstore" : refusal} actions={action}>
        {root
          ? "Name an application and paste its .env file. One command then links it."
          : "Ask an administrator to grant you access."}
      </Empty>
    </Card>
  );
}

/** The application at a prefix, and those inside it. */
function Cards({ prefix, declared, rules }: Known & { prefix: Bytes }) {
  const read = (signal: AbortSignal) => call("keys/list", { prefix, depth: 2, limit: MAX_ENTRIES }, { signal });
  const { data, error } = useLoad(read, [prefix], { live: (key) => key.startsWith(prefix) });
  const entries = data?.entries ?? [];
  const { environments, applications } = readLayout(
    prefix,
    entries.map(({ name }) => name),
    declared,
  );
  const own = entries.filter(({ name }) => !applications.some((other) => name.startsWith(other)));
  // The top-level folders have their cards already, unless their names look like environments.
  const inner = applications.filter((each) => prefix.length > 1 || isEnvironment(each, declared));

  /** Environments mostly have the same names, so the fullest one stands for all. */
  function size(folder: string, among: Bytes[]) {
    const keysBelow = (start: string) =>
      own.reduce((sum, { name, key_count }) => sum + (name.startsWith(start) ? Number(key_count) || 1 : 0), 0);
    return Math.max(0, ...among.slice(-ENVIRONMENTS_SHOWN).map((each) => keysBelow(each + folder)));
  }
  // One key of the folder is the declaration.
  const variables =
    size(
      "env/",
      declared.map(prefixOf).filter((each) => environments.includes(each)),
    ) - 1;
  const flags = size("flags/", [prefix, ...environments]);
  const names = own.map(({ name }) => name);
  const arrival = (each: Bytes) => <ArrivalInEnvironment prefix={each} declared={declared} hasOtherKeys={hasOtherKeys(each, names)} />;
  const parts = [
    environments.length ? count(environments.length, "environment") : "No environments",
    flags > 0 && count(flags, "flag"),
    variables > 0 && count(variables, "variable"),
  ].filter(Boolean);
  return (
    <>
      {(own.length > 0 || environments.length > 0 || !inner.length) && (
        <li class="card card-body">
          <h2>
            <a href={applicationHref(prefix)}>{titleOf(prefix)}</a>
          </h2>
          <small>{data?.cursor ? `More than ${count(MAX_ENTRIES, "key")}` : data && parts.join(" · ")}</small>
          {environments.slice(-ENVIRONMENTS_SHOWN).map((each) => (
            <div key={each} class="application-environment">
              <EnvironmentBadge
                name={lastName(each)}
                isProtected={rules.some((rule) => protects(rule, each) || rule.prefix.startsWith(each))}
              />
              {data && arrival(each)}
            </div>
          ))}
          {data && !environments.length && arrival(prefix)}
          <LoadError error={error} />
        </li>
      )}
      {inner.map((each) => (
        <Cards key={each} prefix={each} declared={declared} rules={rules} />
      ))}
    </>
  );
}

function Matches({ text, declared, rules }: Known & { text: string }) {
  async function read(signal: AbortSignal) {
    async function search(position: { cursor: Bytes; limit: number }) {
      const { matches, cursor } = await call("keys/search", { text, scope: "NAMES", ...position }, { signal });
      return { rows: matches.map(({ key }) => key), cursor };
    }
    const [named, described] = await Promise.all([
      collect(search, MAX_MATCHES, signal),
      findDescribed(EMPTY, text, false, signal),
    ]);
    const rows = new Map<string, [Bytes, ...Bytes[]]>();
    for (const key of new Set([...named.rows, ...described.keys()])) {
      const { application, name } = placeOf(key, declared);
      if (!key.endsWith("/")) rows.set(`${application} ${name}`, [key, ...(rows.get(`${application} ${name}`) ?? [])]);
    }
    return { rows: [...rows.values()], isCut: !!named.cursor };
  }
  function line(keys: [Bytes, ...Bytes[]]) {
    const [first] = keys;
    const { application, name } = placeOf(first, declared);
    const kind = environmentOf(first, declared) ? "Variable" : isUnderFlags(name) ? "Flag" : "Setting";
    return (
      <li key={first} class="row">
        <div class="entry-text">
          <a class="entry-title" href={rowHref(first, declared)}>
            {showKey(name).replace(/^(env|flags)\//, "")}
          </a>
          <small>
            {kind} of {titleOf(application)}
          </small>
        </div>
        {keys.map((key) => {
          const { environment } = placeOf(key, declared);
          return (
            environment && (
              <EnvironmentBadge
                key={key}
                name={environment}
                isProtected={rules.some((rule) => protects(rule, key))}
              />
            )
          );
        })}
      </li>
    );
  }
  return (
    <Loaded load={useLoad(read, [text])}>
      {({ rows, isCut }) => (
        <Card flush title={`${isCut ? "The first " : ""}${count(rows.length, "match", "matches")}`}>
          {rows.length ? (
            <Paged items={rows}>{(shown) => <ul class="entries">{shown.map(line)}</ul>}</Paged>
          ) : (
            <Empty icon="search" title="Nothing matches the filter" />
          )}
        </Card>
      )}
    </Loaded>
  );
}
