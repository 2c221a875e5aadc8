// Who may do what in each environment of an application.
import { useState } from "preact/hooks";
import type { Bytes } from "../../lib/bytes";
import { capitalised, count, roleLabel } from "../../lib/format";
import { rangesBelow } from "../../lib/ranges";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Badge, Button, Card, type Column, Loaded, Paged, Table } from "../../ui";
import { isSignedOn, LEVELS, readyRole } from "../access/ready-roles";
import { lastName, titleOf } from "../applications/environments";
import { covering } from "../keys/protection";
import type { SettingsProps } from ".";
import { AccessDialog } from "./access-dialog";
import { levelOf, type Person, readTeam } from "./team";

export function People({ contents, prefixes, rules, declared }: SettingsProps & { declared: string[] }) {
  const application = titleOf(contents.prefix);
  const load = useLoad((signal) => readTeam(declared, signal), [declared.join()], { live: false });
  const [candidates, setCandidates] = useState<Person[]>();
  const rolesIn = ({ roles }: Person, prefix: Bytes) => roles.filter((role) => role === "root" || rangesBelow(prefix, load.data?.ranges.get(role) ?? []).length);
  const hasAccess = (person: Person) => rolesIn(person, contents.prefix).length + person.reveals.length > 0;

  function access(person: Person, prefix: Bytes) {
    const scope = titleOf(prefix);
    const isRoot = person.roles.includes("root");
    const level = levelOf(person, application, scope);
    const explained = [`cfgstore:reveal:${scope}`, "root", ...LEVELS.flatMap((each) => [readyRole(each, application), readyRole(each, scope)])];
    const others = rolesIn(person, prefix).filter((role) => !explained.includes(role));
    const names = [isRoot && "Administrator", level && capitalised(level), ...others.map(roleLabel)].filter(Boolean);
    const killRole = covering(rules, prefix).at(-1)?.kill_switch_role;
    return (
      <div class="badges">
        {names.join(", ") || <span class="muted">No role</span>}
        {(isRoot ? declared : person.reveals).includes(scope) && <Badge tone="warn">Reveals secrets</Badge>}
        {killRole && (isRoot || person.roles.includes(killRole)) && <Badge>Kill switch</Badge>}
      </div>
    );
  }
  const change = (person: Person) =>
    isSignedOn(person.user) ? (
      <small>From single sign-on</small>
    ) : (
      <Button small label={`Change the access of ${person.label}`} onClick={() => setCandidates([person])}>
        Change
      </Button>
    );
  const columns: Column<Person>[] = [
    { title: "Person", cell: ({ user, label }) => <a href={href("access", { user })}>{label}</a> },
    ...prefixes.map((prefix) => ({ title: lastName(prefix), cell: (person: Person) => access(person, prefix) })),
    { title: "Actions", kind: "actions", cell: change },
  ];
  const outsiders = load.data?.people.filter((person) => !hasAccess(person) && !isSignedOn(person.user)) ?? [];
  const add = outsiders.length > 0 && (
    <Button small onClick={() => setCandidates(outsiders)}>
      Add somebody who has a login
    </Button>
  );
  return (
    <Card flush title="People" actions={add}>
      <Loaded load={load}>
        {({ people }) => <Paged items={people.filter(hasAccess)}>{(rows) => <Table label="People" columns={columns} rows={rows} rowKey={({ user }) => user} />}</Paged>}
      </Loaded>
      {!!load.data?.agents.length && (
        <p class="card-body muted">
          Its secrets are also open to <a href={href("access", { tab: "hosts" })}>{count(load.data.agents.length, "user of a host", "users of hosts")}</a>.
        </p>
      )}
      {!!load.data?.omitted && <p class="card-body muted">This list has not checked {count(load.data.omitted, "further user")}.</p>}
      {candidates && (
        <AccessDialog
          candidates={candidates}
          scopes={[...new Set([application, ...prefixes.map(titleOf)])]}
          declared={declared}
          onClose={() => setCandidates(undefined)}
        />
      )}
    </Card>
  );
}
