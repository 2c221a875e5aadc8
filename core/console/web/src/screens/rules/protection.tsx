import { call, type ProtectionRule } from "../../api";
import { parseKey, showKey } from "../../lib/bytes";
import { count, roleLabel } from "../../lib/format";
import { type OpenForm, storedForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { prefixHref } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, Checkbox, type Column, Confirm, Dialog, Select, TextField, toast } from "../../ui";
import { RoleSelect } from "../access/role-select";
import { placeOf, titleOf, useDeclared } from "../applications/environments";
import { checkCanCompare } from "../keys/protection";
import { POLLED, RuleList, refuseOverwrite } from "./rule-list";

interface Values {
  isNew: boolean;
  original?: ProtectionRule;
  prefix: string;
  approvals: string;
  role: string;
  requireRelease: boolean;
  compareResponses: boolean;
  killSwitch?: string;
}

const NEW_RULE = { isNew: true, prefix: "", role: "", requireRelease: false, compareResponses: false };

const demand = (approvals: number) => (approvals ? count(approvals, "approval") : "A change set, without approvals");

const COLUMNS: Column<ProtectionRule>[] = [
  {
    title: "Keys below",
    cell: ({ prefix }) => (
      <a class="mono" href={prefixHref(prefix)}>
        {showKey(prefix)}
      </a>
    ),
  },
  {
    title: "A change needs",
    cell: ({ approvals, require_release, compare_responses }) =>
      demand(approvals) + (require_release ? ", and a canary release" : "") + (compare_responses ? " that compares responses" : ""),
  },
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
  const { root, auth_enabled } = identity.value;
  const load = useLoad(async (signal) => (await call("protection/list", {}, { signal })).rules, [], POLLED);
  const [form, open] = storedForm<Values>("protection");
  return (
    <>
      <RuleList
        title="Protected prefixes"
        load={load}
        columns={COLUMNS}
        nameOf={({ prefix }) => showKey(prefix)}
        addLabel="Protect a prefix"
        onAdd={() => open({ ...NEW_RULE, approvals: auth_enabled ? "1" : "0" })}
        onEdit={(rule) =>
          open({
            isNew: false,
            original: rule,
            prefix: showKey(rule.prefix),
            approvals: String(rule.approvals),
            role: rule.role,
            requireRelease: rule.require_release,
            compareResponses: rule.compare_responses,
            killSwitch: rule.kill_switch_role,
          })
        }
        removal={({ prefix }) => (
          <Confirm
            verb="Remove"
            object={`the protection of ${showKey(prefix)}`}
            done="The protection is removed."
            onConfirm={() => call("protection/remove", { prefix })}
          >
            Everybody who may write these keys can then change them without a review, unless another rule covers them.
          </Confirm>
        )}
      >
        Protect production, so that every change is proposed and approved first. This also applies to administrators.
        A kill switch lets one role turn flags off at once.
      </RuleList>
      {root && form && load.data && <ProtectionDialog form={form} />}
    </>
  );
}

function ProtectionDialog({ form }: { form: OpenForm<Values> }) {
  const { isNew, requireRelease, killSwitch = "" } = form.values;
  const [prefix, approvals] = [parseKey(form.values.prefix), Number(form.values.approvals)];
  const { auth_enabled } = identity.value;
  const { application, environment } = placeOf(prefix, useDeclared());
  const scope = /^\/.+\//.test(prefix) && titleOf(environment ? parseKey(showKey(application) + environment) : application);
  const ready = scope ? ["approver", "editor"].map((name) => `cfgstore:${name}:${scope}`) : [];
  const role = form.values.role || ready[0] || "";
  const choices = [0, 1, 2, 3, 4, 5].filter((each) => auth_enabled || each === 0 || each === approvals);
  async function save() {
    const { rules, has_kill_switches } = await call("protection/list", {});
    if (killSwitch && !has_kill_switches) throw new Error("A member is too old for a kill switch. Upgrade all members.");
    refuseOverwrite(
      form.values.original,
      rules.find((rule) => rule.prefix === prefix),
    );
    const compare_responses = requireRelease && form.values.compareResponses;
    if (compare_responses) await checkCanCompare();
    const rule = { prefix, approvals, role: approvals ? role : "", require_release: requireRelease, compare_responses };
    await call("protection/set", { rule: { ...rule, kill_switch_role: killSwitch } });
    toast("The prefix is protected.");
  }
  return (
    <Dialog
      title={isNew ? "Protect a prefix" : "Edit the protection"}
      action="Save"
      disabled={approvals > 0 && !role}
      onSubmit={save}
      onClose={form.close}
    >
      <TextField
        mono
        required
        label="Prefix"
        hint="Such as /shop/prod/. Programs that write these keys directly will be refused."
        disabled={!isNew}
        {...form.field("prefix")}
      />
      <Select
        label="Requires"
        hint={
          auth_enabled
            ? "Authors cannot approve their own change sets."
            : "Approvals need authentication, which you can enable under Access."
        }
        options={choices.map((each) => [String(each), demand(each)])}
        {...form.field("approvals")}
      />
      {approvals > 0 && (
        <RoleSelect
          label="Role of the approvers"
          hint="Only this role counts. An approver of an application is also one of each of its environments."
          ready={ready}
          {...form.field("role")}
          value={role}
        />
      )}
      <Checkbox
        label="Also require a canary release"
        checked={requireRelease}
        onChange={form.field("requireRelease").onChange}
      />
      {requireRelease && (
        <Checkbox
          label="That release must compare responses"
          checked={form.values.compareResponses}
          onChange={form.field("compareResponses").onChange}
        />
      )}
      <RoleSelect
        label="Kill switch"
        none="Nobody"
        ready={ready}
        hint="This role may turn flags off without a review, and nothing more. Each use is recorded and announced."
        {...form.field("killSwitch")}
        value={killSwitch}
      />
    </Dialog>
  );
}
