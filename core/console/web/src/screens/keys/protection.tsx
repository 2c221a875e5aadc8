import { Code, call, hasCode, type ProtectionRule } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { count, roleLabel } from "../../lib/format";
import { Badge } from "../../ui";

/** Few users may watch the rules, so the screens ask for them. */
export const RULES_POLL_MS = 10_000;

export async function loadProtection(signal?: AbortSignal): Promise<ProtectionRule[]> {
  try {
    return (await call("protection/list", {}, { signal })).rules;
  } catch (error) {
    // An older store protects nothing.
    if (hasCode(error, Code.Unimplemented)) return [];
    throw error;
  }
}

/** `cfgctl ui` may be newer than the member, which would ignore the option. */
export async function checkCanCompare(): Promise<void> {
  if (!(await call("protection/list", {})).can_compare_responses)
    throw new Error("A member is too old to compare responses. Upgrade all members, or turn the comparison off.");
}

export const covering = (rules: ProtectionRule[], key: Bytes): ProtectionRule[] =>
  rules.filter(({ prefix }) => key.startsWith(prefix));

export function ProtectionBadges({ rules }: { rules: ProtectionRule[] }) {
  return rules.map(({ prefix, approvals, role, require_release }) => (
    <Badge key={prefix} tone="protected">
      Protected{approvals > 0 && `: ${count(approvals, "approval")} by the role ${roleLabel(role)}`}
      {require_release && (approvals ? ", and a canary release" : ": a canary release")}
    </Badge>
  ));
}
