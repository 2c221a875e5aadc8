import { call, type ProtectionRule } from "../../api";
import { type Bytes, parseKey, showKey } from "../../lib/bytes";
import { count } from "../../lib/format";
import type { OpenForm } from "../../state/form";
import { identity } from "../../state/session";
import { Checkbox, Confirm, Dialog, Notice, Select, TextField, toast } from "../../ui";
import { grantRole, LEVELS, mayTakeRole, readyRole, suitsRule } from "../access/ready-roles";
import { RoleSelect } from "../access/role-select";
import { placeOf, titleOf, useDeclared } from "../applications/environments";
import { refuseOverwrite } from "./rule-list";

export interface ProtectionForm {
  isNew: boolean;
  original?: ProtectionRule;
  prefix: string;
  approvals: string;
  role: string;
  requireRelease: boolean;
  compareResponses: boolean;
  killSwitch?: string;
  /** The administrator becomes one of the approvers. */
  takesRole?: boolean;
}

export const newRule = (): ProtectionForm => ({
  isNew: true,
  prefix: "",
  approvals: identity.value.auth_enabled ? "1" : "0",
  role: "",
  requireRelease: false,
  compareResponses: false,
});

export const formOfRule = (rule: ProtectionRule): ProtectionForm => ({
  isNew: false,
  original: rule,
  prefix: showKey(rule.prefix),
  approvals: String(rule.approvals),
  role: rule.role,
  requireRelease: rule.require_release,
  compareResponses: rule.compare_responses,
  killSwitch: rule.kill_switch_role,
});

const demand = (approvals: number) => (approvals ? count(approvals, "approval") : "A proposal, without approvals");

export const demandOf = ({ approvals, require_release, compare_responses }: ProtectionRule): string =>
  demand(approvals) + (require_release ? ", and a canary release" : "") + (compare_responses ? " that compares responses" : "");

export function RemoveProtection({ prefix, ...words }: { prefix: Bytes; verb: string; object: string }) {
  return (
    <Confirm {...words} done="The protection is removed." onConfirm={() => call("protection/remove", { prefix })}>
      Everybody who may write these keys can then change them without a review, unless another rule covers them.
    </Confirm>
  );
}

export function ProtectionDialog({ form, isForEnvironment }: { form: OpenForm<ProtectionForm>; isForEnvironment?: boolean }) {
  const { isNew, requireRelease, killSwitch = "" } = form.values;
  const [prefix, approvals] = [parseKey(form.values.prefix), Number(form.values.approvals)];
  const { auth_enabled } = identity.value;
  const { application, environment } = placeOf(prefix, useDeclared());
  const scope = /^\/.+\//.test(prefix) && titleOf(environment ? parseKey(showKey(application) + environment) : application);
  const isScope = prefix === `/${scope}/`;
  const approvers = scope ? [readyRole("approver", scope)] : [];
  // Invitations suggest the whole application, and a kill switch counts only the very role that it names.
  const whole = application === "/" ? scope : titleOf(application);
  const editors = scope && whole ? [readyRole("editor", whole)] : [];
  const role = form.values.role || approvers[0] || "";
  const offersRole = approvals > 0 && !!role && mayTakeRole(role);
  const takesRole = offersRole && (form.values.takesRole ?? (isNew && approvers.includes(role)));
  const choices = [0, 1, 2, 3, 4, 5].filter((each) => auth_enabled || each === 0 || each === approvals);
  async function save() {
    const { rules } = await call("protection/list", {});
    refuseOverwrite(
      form.values.original,
      rules.find((rule) => rule.prefix === prefix),
    );
    const compare_responses = requireRelease && form.values.compareResponses;
    const rule = { prefix, approvals, role: approvals ? role : "", require_release: requireRelease, compare_responses };
    await call("protection/set", { rule: { ...rule, kill_switch_role: killSwitch } });
    if (takesRole) await grantRole(identity.value.user, role);
    toast(`${isForEnvironment ? scope : "The prefix"} is protected.`);
  }
  return (
    <Dialog
      title={isNew ? `Protect ${isScope ? scope : "a prefix"}` : `Edit the protection of ${isScope ? scope : "a prefix"}`}
      action="Save"
      disabled={approvals > 0 && !role}
      onSubmit={save}
      onClose={form.close}
    >
      {!isForEnvironment && <TextField mono required label="Prefix" hint="Such as /shop/prod/." disabled={!isNew} {...form.field("prefix")} />}
      <p class="muted">Programs that write these keys directly will be refused.</p>
      <Select
        label="Requires"
        hint={
          auth_enabled
            ? "Authors cannot approve their own proposals."
            : "Approvals need authentication, which you can enable under People."
        }
        options={choices.map((each) => [String(each), demand(each)])}
        {...form.field("approvals")}
      />
      {approvals > 0 && (
        <RoleSelect
          label="Role of the approvers"
          hint="Only this role counts. An approver of an application is also one of each of its environments."
          ready={approvers}
          offers={(offered) => suitsRule(offered, prefix, ["editor", "approver"])}
          {...form.field("role")}
          value={role}
        />
      )}
      {offersRole && <Checkbox label="Give me this role, so that I can approve too" checked={takesRole} onChange={form.field("takesRole").onChange} />}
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
        ready={editors}
        offers={(offered) => suitsRule(offered, prefix, LEVELS)}
        hint="Only this very role may turn flags off without a review, and nothing more. Each use is recorded and announced."
        {...form.field("killSwitch")}
        value={killSwitch}
      />
      {scope && scope !== whole && killSwitch === readyRole("editor", scope) && (
        <Notice tone="warn">Editors of all of {whole} do not have this role, and so cannot use the kill switch.</Notice>
      )}
    </Dialog>
  );
}
