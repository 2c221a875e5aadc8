import { useState } from "preact/hooks";
import { type Bytes, parseKey, showKey } from "../../lib/bytes";
import { formatSize } from "../../lib/format";
import { isSealed } from "../../lib/values";
import { href, keyHref, route } from "../../state/router";
import { mayRead, mayWrite } from "../../state/session";
import { Badge, Button, Card, Empty, Loaded, PageHeader, Tabs } from "../../ui";
import { Breadcrumbs } from "../keys/path";
import { ProtectionBadges } from "../keys/protection";
import { Blame } from "./blame";
import { ChangeDialog } from "./change-dialog";
import { FrozenNotice } from "./frozen";
import { History } from "./history";
import { KeyLayers } from "./layers";
import { type Subject, useSubject } from "./subject";
import { ValueTab } from "./value";
import "./key.css";

const TABS = [
  { name: undefined, label: "Value", View: ValueTab },
  { name: "history", label: "History", View: History },
  { name: "blame", label: "Blame", View: Blame },
  { name: "layers", label: "Layers", View: KeyLayers },
] as const;

export default function Key() {
  const key = parseKey(route.value.query.key ?? "");
  if (key && mayRead(key)) return <ReadableKey key={key} name={key} />;
  return (
    <>
      <PageHeader title={showKey(key) || "Key"} above={<Breadcrumbs name={key} />} />
      <Card>
        {key ? (
          <Empty icon="lock" title="You may not read this key">
            Ask an administrator for a role that covers it.
          </Empty>
        ) : (
          <Empty icon="key" title="The address has no key name" />
        )}
      </Card>
    </>
  );
}

function ReadableKey({ name }: { name: Bytes }) {
  const { tab, layers } = route.value.query;
  const load = useSubject(name);
  const [deleting, setDeleting] = useState(false);
  const chosen = TABS.find((each) => each.name === tab) ?? TABS[0];
  const tabs = TABS.filter((each) => layers || each.name !== "layers").map((each) => ({
    label: each.label,
    href: keyHref(name, { tab: each.name, layers }),
    current: each === chosen,
  }));
  const actions = load.data?.stored && mayWrite(name) && (
    <Button kind="danger" disabled={!!load.data.frozenBy} onClick={() => setDeleting(true)}>
      Delete…
    </Button>
  );
  return (
    <>
      <PageHeader title={showKey(name)} above={<Breadcrumbs name={name} />} actions={actions}>
        {load.data ? <Facts subject={load.data} /> : "\u00a0"}
      </PageHeader>
      {load.data?.frozenBy !== undefined && <FrozenNotice id={load.data.frozenBy} />}
      <Tabs label="Views of the key" tabs={tabs} />
      <Loaded load={load}>{(subject) => <chosen.View subject={subject} />}</Loaded>
      {deleting && load.data && <ChangeDialog subject={load.data} onClose={() => setDeleting(false)} />}
    </>
  );
}

export function Facts({ subject: { key, stored, rules, schemas } }: { subject: Subject }) {
  return (
    <>
      <span>
        {stored
          ? `Revision ${stored.mod_revision} · ${formatSize(stored.value.length)}`
          : `This key does not exist.${mayWrite(key) ? " Enter a value to create it." : ""}`}
      </span>
      <ProtectionBadges rules={rules} />
      {schemas.map(({ pattern }) => (
        <a key={pattern} class="badge tone-info" href={href("rules", { tab: "schemas", pattern })}>
          Schema {pattern}
        </a>
      ))}
      {isSealed(stored?.value) && <Badge tone="good">Encrypted</Badge>}
      {!mayWrite(key) && <Badge>Read only</Badge>}
    </>
  );
}
