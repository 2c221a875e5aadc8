import { href, route } from "../../state/router";
import { identity, info } from "../../state/session";
import { Card, Empty, PageHeader, Tabs } from "../../ui";
import { Alarms } from "./alarms";
import { LoginCommand } from "./commands";
import { Health } from "./health";
import { Hosts } from "./hosts";
import { Leases } from "./leases";
import { Locks } from "./locks";
import { Members } from "./members";
import { Pools } from "./pools";
import "./cluster.css";

const TABS = [
  { tab: "health", label: "Health", Content: Health, needsRoot: true },
  { tab: "members", label: "Members", Content: Members, needsRoot: false },
  { tab: "hosts", label: "Hosts", Content: Hosts, needsRoot: true },
  { tab: "pools", label: "Pools", Content: Pools, needsRoot: true },
  { tab: "locks", label: "Locks", Content: Locks, needsRoot: false },
  { tab: "leases", label: "Leases", Content: Leases, needsRoot: true },
  { tab: "login", label: "Command line", Content: LoginCommand, needsRoot: false },
] as const;

export default function Cluster() {
  const offered = TABS.filter(({ tab }) => tab !== "login" || info.value?.login === "password");
  const shown = offered.find(({ tab }) => tab === route.value.query.tab) ?? TABS[identity.value.root ? 0 : 1];
  const allowed = offered.filter(({ needsRoot }) => identity.value.root || !needsRoot);
  const tabs = allowed.map(({ tab, label }) => ({ label, href: href("cluster", { tab }), current: tab === shown.tab }));
  return (
    <>
      <PageHeader title="Cluster">The servers that hold the configuration, and the hosts that read it.</PageHeader>
      {shown.tab !== "health" && shown.tab !== "hosts" && <Alarms />}
      <Tabs label="Parts of the cluster" tabs={tabs} />
      {allowed.includes(shown) ? (
        <shown.Content />
      ) : (
        <Card>
          <Empty icon="lock" title={`${shown.label} ${shown.tab === "health" ? "needs" : "need"} the root role`}>
            Ask an administrator, or log in as another user.
          </Empty>
        </Card>
      )}
    </>
  );
}
