import { href, route } from "../../state/router";
import { identity } from "../../state/session";
import { Card, Empty, PageHeader, Tabs } from "../../ui";
import { Notifications } from "./notifications";
import { Protection } from "./protection";
import { RetentionRules } from "./retention";
import { Schemas } from "./schemas";

const TABS = [
  { name: "schemas", label: "Schemas", Content: Schemas },
  { name: "protection", label: "Protection", Content: Protection },
  { name: "retention", label: "Retention", Content: RetentionRules },
  { name: "notifications", label: "Notifications", Content: Notifications },
] as const;

export default function Rules() {
  const { root } = identity.value;
  const tab = TABS.find(({ name }) => name === route.value.query.tab) ?? TABS[0];
  const allowed = TABS.filter(({ name }) => root || name !== "notifications");
  return (
    <>
      <PageHeader title="Rules">
        {root
          ? "Which values are valid, who approves changes, how long history is kept, and who is notified."
          : "These rules cover your keys. Only administrators (the root role) can change them."}
      </PageHeader>
      <Tabs
        label="Kinds of rules"
        tabs={allowed.map(({ name, label }) => ({
          label,
          href: href("rules", { tab: name }),
          current: name === tab.name,
        }))}
      />
      {allowed.includes(tab) ? (
        <tab.Content />
      ) : (
        <Card>
          <Empty icon="lock" title="Notifications require the root role" />
        </Card>
      )}
    </>
  );
}
