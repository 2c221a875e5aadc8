import { type Bytes, parseKey } from "../../lib/bytes";
import { isSealed } from "../../lib/values";
import { addToDraft } from "../../state/draft";
import { useLoad } from "../../state/load";
import { href, keyHref, route } from "../../state/router";
import { mayRead, mayWrite } from "../../state/session";
import { Badge, Button, Card, Empty, Loaded, PageHeader, Tabs } from "../../ui";
import { environmentOf, listDeclared, placeOf, rowHref } from "../applications/environments";
import { ArrivalOfKeys } from "../arrival";
import { Breadcrumbs } from "../keys/path";
import { ProtectionBadges } from "../keys/protection";
import { Blame } from "./blame";
import { titleOf } from "./form/fields";
import { Shape } from "./form/shape";
import { FrozenNotice } from "./frozen";
import { History } from "./history";
import { LastChange } from "./last-change";
import { KeyLayers } from "./layers";
import { entryFor, type Subject, useSubject } from "./subject";
import { ValueTab } from "./value";
import "./key.css";

const TABS = [
  { name: undefined, label: "Value", View: ValueTab },
  { name: "history", label: "History", View: History },
  { name: "blame", label: "Who changed what", View: Blame },
  { name: "layers", label: "Layers", View: KeyLayers },
] as const;

export default function Key() {
  const key = parseKey(route.value.query.key ?? "");
  if (key && mayRead(key)) return <ReadableKey key={key} name={key} />;
  return (
    <>
      <PageHeader title={key ? titleOf(key) : "Key"} above={<Breadcrumbs name={key} />} />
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
  const { data: declared, error } = useLoad(listDeclared, [], { live: false });
  const environment = environmentOf(name, declared);
  // A variable is edited in the table, which knows about secrets and references.
  const variable = environment && (
    <Card>
      <Empty
        icon="key"
        title={`This is a variable of ${environment.name}`}
        actions={
          <a class="button primary" href={rowHref(name, declared)}>
            Open it in its application
          </a>
        }
      >
        There you can change it, compare its environments and undo a change.
      </Empty>
    </Card>
  );
  const chosen = TABS.find((each) => each.name === tab) ?? TABS[0];
  const tabs = TABS.filter((each) => layers || each.name !== "layers").map((each) => ({
    label: each.label,
    href: keyHref(name, { tab: each.name, layers }),
    current: each === chosen,
  }));
  const subject = load.data;
  const actions = subject?.stored && mayWrite(name) && !variable && (
    <Button small kind="danger" disabled={!!subject.frozenBy} onClick={() => addToDraft(entryFor(subject))}>
      Delete
    </Button>
  );
  return (
    <>
      <PageHeader title={titleOf(name, Shape.of(load.data?.schemas ?? []))} above={<Breadcrumbs name={name} />}>
        {load.data ? <Facts subject={load.data} /> : "\u00a0"}
        {!variable && placeOf(name, declared).environment && (
          <a class="badge tone-info" href={rowHref(name, declared)}>
            All environments
          </a>
        )}
      </PageHeader>
      {load.data?.frozenBy !== undefined && <FrozenNotice id={load.data.frozenBy} />}
      <div class="key-tabs">
        <Tabs label="Views of the key" tabs={tabs} />
        {actions}
      </div>
      <Loaded load={declared || error ? load : {}}>
        {(subject) => (!chosen.name && variable) || <chosen.View subject={subject} />}
      </Loaded>
    </>
  );
}

function Facts({ subject: { key, stored, rules, schemas } }: { subject: Subject }) {
  return (
    <>
      {stored ? (
        <LastChange stored={stored} lead="Changed by" />
      ) : (
        <span>This key does not exist.{mayWrite(key) && " Enter a value to create it."}</span>
      )}
      {stored && <ArrivalOfKeys keys={[key]} revision={stored.mod_revision} />}
      <ProtectionBadges rules={rules} />
      {schemas.map(({ pattern }) => (
        <a key={pattern} class="badge tone-info" title={pattern} href={href("rules", { tab: "schemas", pattern })}>
          Schema <span class={schemas.length > 1 ? undefined : "sr-only"}>{pattern}</span>
        </a>
      ))}
      {isSealed(stored?.value) && <Badge tone="good">Encrypted</Badge>}
      {!mayWrite(key) && <Badge>Read only</Badge>}
    </>
  );
}
