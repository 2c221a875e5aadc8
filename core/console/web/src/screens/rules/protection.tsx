import { call, type ProtectionRule } from "../../api";
import { showKey } from "../../lib/bytes";
import { roleLabel } from "../../lib/format";
import { storedForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { prefixHref } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, type Column } from "../../ui";
import { demandOf, formOfRule, newRule, ProtectionDialog, type ProtectionForm, RemoveProtection } from "./protection-dialog";
import { POLLED, RuleList } from "./rule-list";

const COLUMNS: Column<ProtectionRule>[] = [
  {
    title: "Keys below",
    cell: ({ prefix }) => (
      <a class="mono" href={prefixHref(prefix)}>
        {showKey(prefix)}
      </a>
    ),
  },
  { title: "A change needs", cell: demandOf },
  { title: "Approved by", cell: ({ role }) => roleLabel(role) },
  {
    title: "Kill switch",
    cell: ({ kill_switch_role: role, kill_switch_warning: warning }) => (
      <>
        {role ? <p>{roleLabel(role)} may turn flags off</p> : <p class="muted">Not set</p>}
        {warning && (
          <p>
            <Badge tone="warn">Check</Badge> <small>{warning}</small>
          </p>
        )}
      </>
    ),
  },
];

export function Protection() {
  const { root } = identity.value;
  const load = useLoad(async (signal) => (await call("protection/list", {}, { signal })).rules, [], POLLED);
  const [form, open] = storedForm<ProtectionForm>("protection");
  return (
    <>
      <RuleList
        title="Protected prefixes"
        load={load}
        columns={COLUMNS}
        nameOf={({ prefix }) => showKey(prefix)}
        addLabel="Protect a prefix"
        onAdd={() => open(newRule())}
        onEdit={(rule) => open(formOfRule(rule))}
        removal={({ prefix }) => <RemoveProtection verb="Remove" object={`the protection of ${showKey(prefix)}`} prefix={prefix} />}
      >
        Protect production, so that every change is proposed and approved first. This also applies to administrators.
        A kill switch lets one role turn flags off at once.
      </RuleList>
      {root && form && load.data && <ProtectionDialog form={form} />}
    </>
  );
}
