import { useState } from "preact/hooks";
import { type Bytes, parseKey, showKey } from "../../lib/bytes";
import { useLoad, useSettled } from "../../state/load";
import { href, keyHref, navigate, prefixHref, route } from "../../state/router";
import { identity, mayWrite } from "../../state/session";
import { Button, Card, Dialog, Icon, PageHeader, TextField } from "../../ui";
import { Browse } from "./browse";
import { Layers } from "./layers";
import { Breadcrumbs, lastName } from "./path";
import { covering, loadProtection, ProtectionBadges, RULES_POLL_MS } from "./protection";
import { Rollback } from "./rollback";
import { Matches, SearchBar } from "./search";
import "./keys.css";

export default function Keys() {
  const { query } = route.value;
  const prefix = parseKey(query.prefix ?? "");
  if (query.view === "layers" || query.layers) return <Layers key={query.layers} />;
  if (query.view === "rollback") return <Rollback key={prefix} prefix={prefix} />;
  return <Folder prefix={prefix} />;
}

function Folder({ prefix }: { prefix: Bytes }) {
  const { query } = route.value;
  const text = useSettled(query.q ?? "", 80);
  const [creating, setCreating] = useState(false);
  const rules = useLoad(loadProtection, [], { live: false, pollMs: RULES_POLL_MS }).data ?? [];
  const own = covering(rules, prefix);
  const actions = (
    <>
      <a class="button" href={href("keys", { view: "layers", layers: query.prefix?.replaceAll(",", "\\x2c") })}>
        <Icon name="layers" />
        Layers
      </a>
      {prefix && mayWrite(prefix) && (
        <a class="button" href={prefixHref(prefix, { view: "rollback" })}>
          <Icon name="undo" />
          Undo changes
        </a>
      )}
      {identity.value.writable.length > 0 && (
        <Button kind="primary" icon="plus" onClick={() => setCreating(true)}>
          New key
        </Button>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={lastName(prefix) || "Key-value store"} above={prefix && <Breadcrumbs name={prefix} />} actions={actions}>
        {prefix ? own.length > 0 && <ProtectionBadges rules={own} /> : "Browse the configuration, or search it."}
      </PageHeader>
      <SearchBar />
      <Card flush>
        {text && query.q ? (
          <Matches key={href("keys", { ...query, q: text })} prefix={prefix} text={text} />
        ) : (
          <Browse key={prefix} prefix={prefix} rules={rules} />
        )}
      </Card>
      {creating && <NewKey prefix={prefix} onClose={() => setCreating(false)} />}
    </>
  );
}

function NewKey({ prefix, onClose }: { prefix: Bytes; onClose: () => void }) {
  const [name, setName] = useState(showKey(prefix) || "/");
  function edit() {
    if (!mayWrite(parseKey(name))) throw new Error("Your roles may not write this key. Choose another name.");
    navigate(keyHref(parseKey(name)));
  }
  return (
    <Dialog title="New key" action="Continue" onSubmit={edit} onClose={onClose}>
      <TextField
        required
        mono
        label="Name"
        hint="Slashes make folders, as in /shop/prod/database."
        value={name}
        onChange={setName}
      />
    </Dialog>
  );
}
