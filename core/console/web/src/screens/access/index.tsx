import { href, route } from "../../state/router";
import { identity } from "../../state/session";
import { PageHeader, Tabs } from "../../ui";
import { Authentication } from "./authentication";
import { Invitations } from "./invitations";
import { OwnRights } from "./own-rights";
import { RolePage } from "./role";
import { Roles } from "./roles";
import { UserPage } from "./user";
import { Users } from "./users";

const TABS = new Map([["", "Users"], ["invitations", "Invitations"]]);
export const ADVANCED_TABS = new Map([["roles", "Roles"], ["hosts", "Users of hosts"], ["authentication", "Authentication"]]);

const tabsOf = (labels: Map<string, string>, chosen: string) =>
  [...labels].map(([tab, label]) => ({ label, href: href("access", { tab }), current: tab === chosen }));

export default function Access() {
  const { invite, tab = invite ? "invitations" : "", user, role } = route.value.query;
  if (!identity.value.root || tab === "account") return <OwnRights />;
  if (user) return <UserPage key={user} name={user} />;
  if (role) return <RolePage key={role} name={role} />;
  if (ADVANCED_TABS.has(tab)) {
    return (
      <>
        <PageHeader title="Roles">Users have roles, and roles decide which keys they may read and write.</PageHeader>
        <Tabs label="Roles and authentication" tabs={tabsOf(ADVANCED_TABS, tab)} />
        {tab === "roles" && <Roles />}
        {tab === "hosts" && <Users ofHosts />}
        {tab === "authentication" && <Authentication />}
      </>
    );
  }
  const action = (
    <a class="button primary" href={href("access", { invite: "/" })}>
      Invite a colleague
    </a>
  );
  return (
    <>
      <PageHeader title="People" actions={action}>
        An application’s “Manage” tab shows who may do what in each of its environments.
      </PageHeader>
      {!identity.value.auth_enabled && <Authentication />}
      <Tabs label="Users and invitations" tabs={tabsOf(TABS, tab)} />
      {tab === "invitations" ? <Invitations /> : <Users />}
    </>
  );
}
