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

export default function Access() {
  const { invite, tab = invite && "invitations", user, role } = route.value.query;
  if (!identity.value.root || tab === "account") return <OwnRights />;
  if (user) return <UserPage key={user} name={user} />;
  if (role) return <RolePage key={role} name={role} />;
  const tabs = [
    { label: "Users", href: href("access"), current: tab !== "roles" && tab !== "invitations" },
    { label: "Invitations", href: href("access", { tab: "invitations" }), current: tab === "invitations" },
    { label: "Roles", href: href("access", { tab: "roles" }), current: tab === "roles" },
  ];
  const action = (
    <a class="button primary" href={href("access", { invite: "/" })}>
      Invite a colleague
    </a>
  );
  return (
    <>
      <PageHeader title="Access" actions={action}>
        Users have roles, and roles decide what they may see and change.
      </PageHeader>
      <Authentication />
      <Tabs label="Users and roles" tabs={tabs} />
      {tab === "roles" ? <Roles /> : tab === "invitations" ? <Invitations /> : <Users />}
    </>
  );
}
