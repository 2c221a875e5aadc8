import { call, type ProtectionRule } from "../../api";
import { type Bytes, protects } from "../../lib/bytes";
import { count, roleLabel } from "../../lib/format";
import { Badge } from "../../ui";

/** Few users may watch the rules, so the screens ask for them. */
export const RULES_POLL_MS = 10_000;

export async function loadProtection(signal?: AbortSignal): Promise<ProtectionRule[]> {
  return (await call("protection/list", {}, { signal })).rules;
}

export const covering = (rules: ProtectionRule[], key: Bytes): ProtectionRule[] =>
  rules.filter((rule) => protects(rule, key));

export function ProtectionBadges({ rules }: { rules: ProtectionRule[] }) {
  return rules.map(({ prefix, approvals, role, require_release }) => (
    <Badge key={prefix} tone="protected">
      Protected{approvals > 0 && `: ${count(approvals, "approval")} by the role ${roleLabel(role)}`}
      {require_release && (approvals ? ", and a canary release" : ": a canary release")}
    </Badge>
  ));
}
