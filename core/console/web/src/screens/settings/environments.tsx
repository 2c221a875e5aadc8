import { useState } from "preact/hooks";
import type { Environment } from "../../api";
import { type Bytes, protects, showKey } from "../../lib/bytes";
import { roleLabel } from "../../lib/format";
import { storedForm } from "../../state/form";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, type Column, EnvironmentBadge, Table } from "../../ui";
import { readyRole } from "../access/ready-roles";
import { hasOtherKeys } from "../applications/contents";
import { lastName, prefixOf, titleOf } from "../applications/environments";
import { ArrivalInEnvironment } from "../arrival";
import { covering } from "../keys/protection";
import { demandOf, formOfRule, newRule, ProtectionDialog, type ProtectionForm, RemoveProtection } from "../rules/protection-dialog";
import type { SettingsProps } from ".";
import { CopyEnvironment, DeleteEnvironment } from "./environment-dialogs";

export function Environments({ contents, prefixes, rules }: SettingsProps) {
  const { root, auth_enabled } = identity.value;
  const application = titleOf(contents.prefix);
  const [form, openForm] = storedForm<ProtectionForm>(`protection:${application}`);
  const [copied, setCopied] = useState<Environment>();
  const [deleted, setDeleted] = useState<Environment>();
  const keys = [...contents.entries.keys()];

  function protection(prefix: Bytes) {
    const relevant = rules.filter((rule) => protects(rule, prefix) || rule.prefix.startsWith(prefix));
    if (!relevant.length) return <span class="muted">No review</span>;
    return relevant.map((rule) => (
      <p key={rule.prefix}>
        {demandOf(rule)}
        {rule.prefix !== prefix && ` for ${showKey(rule.prefix).replace(/^\/(.+)\/$/, "$1")}`}
        <br />
        <small>{[rule.role && `Approved by: ${roleLabel(rule.role)}`, `Kill switch: ${roleLabel(rule.kill_switch_role ?? "nobody")}`].filter(Boolean).join(" · ")}</small>
      </p>
    ));
  }
  function actions(prefix: Bytes) {
    const name = lastName(prefix);
    const rule = rules.find((each) => each.prefix === prefix);
    const environment = contents.declared.find((each) => prefixOf(each) === prefix);
    const suggested = { ...newRule(), prefix: showKey(prefix), killSwitch: auth_enabled ? readyRole("editor", application) : "" };
    return (
      <div class="row end">
        <Button small label={rule ? `Edit the protection of ${name}` : `Protect ${name}`} onClick={() => openForm(rule ? formOfRule(rule) : suggested)}>
          {rule ? "Edit the protection" : "Protect"}
        </Button>
        {environment && (
          <Button small label={`Copy ${name}`} onClick={() => setCopied(environment)}>
            Copy
          </Button>
        )}
        {rule && <RemoveProtection verb="Unprotect" object={name} prefix={prefix} />}
        {environment && !covering(rules, prefix).length && (
          <Button small kind="danger" label={`Delete ${name}`} onClick={() => setDeleted(environment)}>
            Delete
          </Button>
        )}
      </div>
    );
  }
  const columns: Column<Bytes>[] = [
    { title: "Name", cell: (prefix) => <EnvironmentBadge name={lastName(prefix)} isProtected={covering(rules, prefix).length > 0} /> },
    { title: "Hosts", cell: (prefix) => <ArrivalInEnvironment prefix={prefix} declared={contents.declared} hasOtherKeys={hasOtherKeys(prefix, keys)} /> },
    { title: "A change needs", cell: protection },
  ];
  if (root) columns.push({ title: "Actions", kind: "actions", cell: actions });
  const add = root && (
    <a class="button small" href={href("start", { application })}>
      Add an environment
    </a>
  );
  return (
    <Card flush title="Environments" actions={add}>
      <Table label="Environments" columns={columns} rows={prefixes} rowKey={String} />
      {root && form && <ProtectionDialog isForEnvironment form={form} />}
      {copied && <CopyEnvironment application={application} source={copied} onClose={() => setCopied(undefined)} />}
      {deleted && <DeleteEnvironment environment={deleted} onClose={() => setDeleted(undefined)} />}
    </Card>
  );
}
