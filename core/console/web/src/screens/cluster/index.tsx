import { href, route } from "../../state/router";
import { identity } from "../../state/session";
import { Card, Empty, PageHeader, Tabs } from "../../ui";
import { Alarms } from "./alarms";
import { Hosts } from "./hosts";
import { Leases } from "./leases";
import { Locks } from "./locks";
import { Members } from "./members";
import { Pools } from "./pools";
import "./cluster.css";

const TABS = [
  { tab: "members", label: "Members", Content: Members, needsRoot: false },
  { tab: "hosts", label: "Hosts", Content: Hosts, needsRoot: true },
  { tab: "pools", label: "Pools", Content: Pools, needsRoot: true },
  { tab: "locks", label: "Locks", Content: Locks, needsRoot: false },
  { tab: "leases", label: "Leases", Content: Leases, needsRoot: true },
] as const;

export default function Cluster() {
  const shown = TABS.find(({ tab }) => tab === route.value.query.tab) ?? TABS[0];
  const allowed = TABS.filter(({ needsRoot }) => identity.value.root || !needsRoot);
  const tabs = allowed.map(({ tab, label }) => ({ label, href: href("cluster", { tab }), current: tab === shown.tab }));
  return (
    <>
      <PageHeader title="Cluster">The servers that hold the configuration, and the hosts that read it.</PageHeader>
      <Alarms />
      <Tabs label="Parts of the cluster" tabs={tabs} />
      {allowed.includes(shown) ? (
        <shown.Content />
      ) : (
        <Card>
          <Empty icon="lock" title={`${shown.label} need the root role`}>
            Ask an administrator, or log in as another user.
          </Empty>
        </Card>
      )}
    </>
  );
}
