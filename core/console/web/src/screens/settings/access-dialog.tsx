// Changes one person's roles in an application, and whose secrets they may reveal.
import { useState } from "preact/hooks";
import { call } from "../../api";
import { capitalised } from "../../lib/format";
import { heartbeat } from "../../state/live";
import { Checkbox, Dialog, Select, toast } from "../../ui";
import { grantRole, LEVELS, type Level, readyRole, withImplied } from "../access/ready-roles";
import { levelOf, ownName, type Person } from "./team";

interface Props {
  candidates: Person[];
  /** The application, and then its environments. */
  scopes: string[];
  /** The environments that can have secrets. */
  declared: string[];
  onClose: () => void;
}

const OPTIONS: [Level | "", string][] = [["", "None"], ...LEVELS.map((level): [Level, string] => [level, capitalised(level)])];

async function setLevel(user: string, scope: string, level: Level | ""): Promise<void> {
  if (level) await grantRole(user, readyRole(level, scope));
  const wanted = level ? withImplied(readyRole(level, scope)) : [];
  const { roles } = await call("auth/user/get", { name: user });
  for (const role of LEVELS.map((each) => readyRole(each, scope))) {
    if (roles.includes(role) && !wanted.includes(role)) await call("auth/user/revoke", { name: user, role });
  }
}

export function AccessDialog({ candidates, scopes, declared, onClose }: Props) {
  const [user, setUser] = useState(candidates.length === 1 ? (candidates[0] as Person).user : "");
  const person = candidates.find((each) => each.user === user);
  // These hold only what the administrator has changed, so that all else stays as it is.
  const [levels, setLevels] = useState(new Map<string, Level | "">());
  const [reveals, setReveals] = useState(new Map<string, boolean>());
  async function save() {
    for (const [scope, level] of levels) await setLevel(user, scope, level);
    for (const [environment, isGranted] of reveals) await call("secrets/grant", { environment, grants: { reveal_users: [user] }, revoke: !isGranted });
    await heartbeat();
    toast(`The access of ${user} is saved.`);
  }
  const people = candidates.map((each): [string, string] => [each.user, each.label]);
  return (
    <Dialog title={`Access of ${person?.label ?? "a colleague"}`} action="Save" disabled={!person} onSubmit={save} onClose={onClose}>
      {candidates.length > 1 && <Select label="Person" value={user} options={[["", "Choose…"], ...people]} onChange={setUser} />}
      {scopes.map((scope, at) => (
        <Select
          key={scope}
          label={at ? `Further role in ${ownName(scope)}` : "Role in all environments"}
          hint={!at && "A viewer reads, an editor also changes or proposes, and an approver also approves."}
          value={levels.get(scope) ?? (person && levelOf(person, scope)) ?? ""}
          options={OPTIONS}
          onChange={(level) => setLevels(new Map(levels).set(scope, level))}
        />
      ))}
      {declared.length > 0 && !person?.roles.includes("root") && (
        <fieldset class="choices">
          <legend>May reveal the secrets of</legend>
          {declared.map((name) => (
            <Checkbox
              key={name}
              label={ownName(name)}
              checked={reveals.get(name) ?? !!person?.reveals.includes(name)}
              onChange={(isGranted) => setReveals(new Map(reveals).set(name, isGranted))}
            />
          ))}
          <small>This holds even without a role. Each reveal is recorded.</small>
        </fieldset>
      )}
    </Dialog>
  );
}
