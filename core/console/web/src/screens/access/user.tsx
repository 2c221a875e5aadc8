import { useState } from "preact/hooks";
import { call } from "../../api";
import { roleLabel } from "../../lib/format";
import { heartbeat } from "../../state/live";
import { useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, Confirm, Dialog, Empty, Loaded, PageHeader, toast } from "../../ui";
import { POLLED } from "../rules/rule-list";
import { userLabels } from "./names";
import { useNewPassword } from "./password";
import { grantRole, LEVELS, readyRole } from "./ready-roles";
import { readScopes } from "./ready-scopes";
import { RoleSelect } from "./role-select";
import { ScheduledStarts } from "./scheduled-starts";

export function UserPage({ name }: { name: string }) {
  const load = useLoad(async (signal) => (await call("auth/user/get", { name }, { signal })).roles, [name], POLLED);
  const label = useLoad(userLabels, [], { live: false }).data?.(name) ?? name;
  const [dialog, setDialog] = useState<"password" | "grant">();
  const close = () => setDialog(undefined);
  // Authentication needs the user root with the role root.
  const essential = name === "root" && identity.value.auth_enabled;
  const warning = name === identity.value.user && " This is your own user.";
  async function remove() {
    await call("auth/user/delete", { name });
    navigate(href("access"));
    await heartbeat();
  }
  const actions = load.data && (
    <>
      <Button small onClick={() => setDialog("password")}>
        Change the password
      </Button>
      {!essential && (
        <Confirm verb="Delete" object={`the user ${label}`} done="The user is deleted." notice={<ScheduledStarts user={name} />} onConfirm={remove}>
          The user loses all access at once, and their approvals of open proposals stop counting.{warning}
        </Confirm>
      )}
    </>
  );
  const row = (role: string) => (
    <li key={role} class="row">
      <div class="grow">
        <a href={href("access", { role })}>{roleLabel(role)}</a>
      </div>
      {!(essential && role === "root") && (
        <Confirm
          verb="Revoke"
          object={`the role ${role}`}
          done="The role is revoked."
          onConfirm={() => call("auth/user/revoke", { name, role }).then(heartbeat)}
        >
          The user loses its permissions at once, and approvals that need the role stop counting.{warning}
        </Confirm>
      )}
    </li>
  );
  return (
    <>
      <PageHeader
        title={`User ${label}`}
        above={
          <div>
            <a href={href("access")}>All users</a>
          </div>
        }
        actions={actions}
      />
      <Loaded load={load}>
        {(roles) => (
          <Card
            flush
            title="Roles"
            actions={
              <Button kind="primary" icon="plus" onClick={() => setDialog("grant")}>
                Grant a role
              </Button>
            }
          >
            {roles.length ? (
              <ul class="entries" aria-label="Roles">
                {roles.map(row)}
              </ul>
            ) : (
              <Empty icon="access" title="No roles">
                Without a role, this user can neither read nor write a key.
              </Empty>
            )}
          </Card>
        )}
      </Loaded>
      {dialog === "password" && <PasswordDialog name={name} onClose={close} />}
      {dialog === "grant" && <GrantDialog name={name} granted={load.data} onClose={close} />}
    </>
  );
}

function PasswordDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const password = useNewPassword();
  async function change() {
    await call("auth/user/changepw", { name, password: password.confirmed() });
    toast("The password is changed.");
  }
  return (
    <Dialog title={`Change the password of ${name}`} action="Change" onSubmit={change} onClose={onClose}>
      <p>This logs the user out everywhere.</p>
      {password.fields}
      <ScheduledStarts user={name} />
    </Dialog>
  );
}

function GrantDialog({ name, granted, onClose }: { name: string; granted?: string[]; onClose: () => void }) {
  const [role, setRole] = useState("");
  const scopes = useLoad((signal) => readScopes("", signal), [], { live: false }).data ?? [];
  const ready = scopes.flatMap(([scope]) => LEVELS.map((level) => readyRole(level, scope)));
  async function grant() {
    await grantRole(name, role);
    toast("The role is granted.");
  }
  return (
    <Dialog title={`Grant a role to ${name}`} action="Grant" disabled={!role} onSubmit={grant} onClose={onClose}>
      <RoleSelect label="Role" ready={ready} offers={(offered) => !granted?.includes(offered)} value={role} onChange={setRole} />
    </Dialog>
  );
}
