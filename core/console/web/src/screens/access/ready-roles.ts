// The roles that the server adds on first use, for an application or one of its environments.
import { call } from "../../api";
import { heartbeat } from "../../state/live";
import { identity } from "../../state/session";

/** Each includes those before it. */
export const LEVELS = ["viewer", "editor", "approver"] as const;

export type Level = (typeof LEVELS)[number];

export const readyRole = (level: Level, scope: string): string => `cfgstore:${level}:${scope}`;

/** Whether a rule for a prefix can sensibly name a role. The server's other roles are for machines, secrets or other keys. */
export function suitsRule(role: string, prefix: string, levels: readonly Level[]): boolean {
  if (!/^(cfgstore|prefix):/.test(role)) return true;
  const [, level, scope] = role.split(":");
  return levels.includes(level as Level) && (prefix.startsWith(`/${scope}/`) || `/${scope}/`.startsWith(prefix));
}

/** An approver is also an editor, as after an invitation, so that a kill switch for the editors includes them. */
export const withImplied = (role: string): string[] => [...new Set([role.replace(/^cfgstore:approver:/, "cfgstore:editor:"), role])];

/** A host that has joined has a user of its own. In a manual cluster, an administrator names the users of agents. */
export const isHost = (user: string, agents: string[]): boolean => user.startsWith("host:") || (user !== "root" && agents.includes(user));

/** Without grants, this call only lists them. */
export const readGrants = (environments: string[], signal: AbortSignal) =>
  Promise.all(environments.map(async (environment) => (await call("secrets/grant", { environment }, { signal })).grants));

/** Each sign-in replaces the roles of such a user. */
export const isSignedOn = (user: string): boolean => user.startsWith("oidc:");

export async function grantRole(user: string, role: string): Promise<void> {
  for (const each of withImplied(role)) await call("auth/user/grant", { user, role: each });
  if (user === identity.value.user) await heartbeat();
}

/** A rule counts only the role that it names, even for an administrator, who can take that role. */
export function mayTakeRole(role: string): boolean {
  const { root, user, roles, auth_enabled } = identity.value;
  const hasRole = roles.some((own) => own === role || (own.startsWith("cfgstore:approver:") && role.startsWith(`${own}/`)));
  return root && auth_enabled && !!user && !isSignedOn(user) && !hasRole;
}
