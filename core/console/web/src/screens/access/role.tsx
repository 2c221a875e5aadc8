import { call, type Permission, type PermissionType } from "../../api";
import { storedForm } from "../../state/form";
import { heartbeat } from "../../state/live";
import { useLoad } from "../../state/load";
import { href, navigate } from "../../state/router";
import { Card, type Column, Confirm, Dialog, Empty, PageHeader, Select, toast } from "../../ui";
import { POLLED, RuleList } from "../rules/rule-list";
import { NEW_SCOPE, rangesToGrant, type Scope, ScopeFields, showRange } from "./scope";

export const RIGHTS: Record<PermissionType, string> = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" };

interface Values {
  /** The permission that is edited. */
  existing?: Permission;
  scope: Scope;
  permType: PermissionType;
}

const COLUMNS: Column<Permission>[] = [
  { title: "Keys", cell: (permission) => <code>{showRange(permission)}</code> },
  { title: "Access", cell: ({ permType }) => RIGHTS[permType] },
];

export function RolePage({ name }: { name: string }) {
  const list = href("access", { tab: "roles" });
  async function remove() {
    await call("auth/role/delete", { role: name });
    navigate(list);
    await heartbeat();
  }
  const action = name !== "root" && (
    <Confirm verb="Delete" object={`the role ${name}`} done="The role is deleted." onConfirm={remove}>
      All its users lose its permissions at once. If a protected prefix requires this role, nobody can approve its
      changes.
    </Confirm>
  );
  return (
    <>
      <PageHeader
        title={`Role ${name}`}
        above={
          <div>
            <a href={list}>All roles</a>
          </div>
        }
        actions={action}
      />
      {name === "root" ? (
        <Card>
          <Empty icon="lock" title="This role has full access">
            Its users read and write every key, and manage rules, users and members.
          </Empty>
        </Card>
      ) : (
        <Permissions role={name} />
      )}
    </>
  );
}

function Permissions({ role }: { role: string }) {
  const load = useLoad(async (signal) => (await call("auth/role/get", { role }, { signal })).perm, [role], POLLED);
  const [form, open] = storedForm<Values>(`permission:${role}`);
  async function grant({ existing, scope, permType }: Values) {
    for (const range of existing ? [existing] : rangesToGrant(scope)) {
      await call("auth/role/grant", { name: role, perm: { ...range, permType } });
    }
    toast("The permission is granted.");
  }
  return (
    <>
      <RuleList
        title="Permissions"
        load={load}
        columns={COLUMNS}
        nameOf={showRange}
        addLabel="Grant a permission"
        onAdd={() => open({ scope: NEW_SCOPE, permType: "READ" })}
        onEdit={(permission) => open({ existing: permission, scope: NEW_SCOPE, permType: permission.permType })}
        removal={(permission) => (
          <Confirm
            verb="Revoke"
            object={`the permission on ${showRange(permission)}`}
            done="The permission is revoked."
            onConfirm={() => call("auth/role/revoke", { role, ...permission })}
          >
            The users of this role lose it at once, also in running applications.
          </Confirm>
        )}
      >
        Proposing a change requires read and write access to its keys. Reviewing it requires at least read access.
      </RuleList>
      {form && (
        <Dialog
          title={
            !form.values.existing ? "Grant a permission" : `Edit the permission on ${showRange(form.values.existing)}`
          }
          action="Grant"
          onSubmit={() => grant(form.values)}
          onClose={form.close}
        >
          {!form.values.existing && <ScopeFields {...form.field("scope")} />}
          <Select
            label="Access"
            options={Object.entries(RIGHTS) as [PermissionType, string][]}
            {...form.field("permType")}
          />
        </Dialog>
      )}
    </>
  );
}
