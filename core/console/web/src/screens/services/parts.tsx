import { type ComponentChildren, h } from "preact";
import { type Bytes, showKey, toBytes } from "../../lib/bytes";
import { formatNumber } from "../../lib/format";
import { useLoad } from "../../state/load";
import { href, route, setQuery } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, Card, Empty, Form, Loaded, Notice, Select, TextField } from "../../ui";
import { type Instance, loadInstances, MAX_KEYS, readableBelow, STATES, type State } from "./instances";

export const TONES = { passing: "good", warning: "warn", critical: "bad" } as const;
export const LABELS: Record<State, string> = { passing: "Passing", warning: "Warning", critical: "Critical" };
const STATE_OPTIONS: [string, string][] = [["", "Any"], ...Object.entries(LABELS)];
const MAX_SHOWN_TAGS = 8;
const MAX_UNBROKEN_LENGTH = 24;

/** Makes invisible characters visible, so that one name cannot imitate another. */
export const show = (text: string): string => showKey(toBytes(text));

interface InstancesProps {
  prefix: Bytes;
  /** What to show if there is none. */
  empty: ComponentChildren;
  children: (instances: Instance[]) => ComponentChildren;
}

/** Keeps the instances below a prefix current, and shows the filter above them. */
export function Instances({ prefix, empty, children }: InstancesProps) {
  const live = (key: Bytes) => key.startsWith(prefix);
  const load = useLoad((signal) => loadInstances(prefix, signal), [prefix, identity.value], { live });
  if (!readableBelow(prefix).length) return <Forbidden prefix={prefix} />;
  return (
    <Loaded load={load}>
      {({ instances, isCut }) => (
        <>
          {isCut && (
            <Notice tone="warn">
              This page shows only the first {formatNumber(MAX_KEYS)} keys. <code>cfgctl service list</code> reads all.
            </Notice>
          )}
          {instances.length > 0 && <Filter />}
          {instances.length ? children(instances) : empty}
        </>
      )}
    </Loaded>
  );
}

function Forbidden({ prefix }: { prefix: Bytes }) {
  const rights = (
    <a class="button" href={href("access")}>
      See your permissions
    </a>
  );
  return (
    <Card>
      <Empty icon="lock" title="You may not read these instances" actions={rights}>
        Ask an administrator for permission to read <code>{showKey(prefix)}</code>.
      </Empty>
    </Card>
  );
}

const focus = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();

function Filter() {
  const { q = "", state = "" } = route.value.query;
  return (
    <Form class="toolbar services-filter" onSubmit={() => focus("main tbody a")}>
      <TextField
        type="search"
        label="Filter"
        placeholder="Name, host or tag (press /)"
        value={q}
        onChange={(q) => setQuery({ q, page: "" })}
      />
      <Select label="State" value={state} options={STATE_OPTIONS} onChange={(state) => setQuery({ state, page: "" })} />
    </Form>
  );
}

/** Returns whether an instance has the state and all words of the filter. */
export function isWanted(instance: Instance): boolean {
  const { q = "", state } = route.value.query;
  const { service, id, host, status, tags, meta } = instance;
  if (state !== status && STATES.some((known) => known === state)) return false;
  if (!q) return true;
  const pairs = Object.entries(meta).map((pair) => pair.join("="));
  const text = [service, id, host, instance.endpoint, ...tags, ...pairs].join(" ").toLowerCase();
  return q.toLowerCase().split(" ").every((word) => text.includes(word));
}

export function NoMatch() {
  const clear = (
    <a class="button" href={href("services", { name: route.value.query.name })}>
      Clear the filter
    </a>
  );
  return <Empty icon="search" title="Nothing matches the filter" actions={clear} />;
}

/** Lets a long address or tag break after its punctuation instead of anywhere. Copied text stays the same. */
export const breakable = (text: string): ComponentChildren =>
  text.length <= MAX_UNBROKEN_LENGTH
    ? show(text)
    : show(text)
        .split(/(?<=[./=,])/)
        .flatMap((part) => [part, h("wbr", null)]);

/** Returns null without tags, so that a phone omits the line. */
export function tagList(tags: string[], limit = MAX_SHOWN_TAGS) {
  if (!tags.length) return null;
  return (
    <div class="badges">
      {tags.slice(0, limit).map((tag) => (
        <Badge key={tag}>{breakable(tag)}</Badge>
      ))}
      {tags.length > limit && <small>and {formatNumber(tags.length - limit)} more</small>}
    </div>
  );
}
