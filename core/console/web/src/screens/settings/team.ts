// Reads who has which access. It needs the root role.
import { Code, call, hasCode } from "../../api";
import type { Range } from "../../lib/bytes";
import { userLabels } from "../access/names";
import { isHost, type Level, LEVELS, readGrants, readyRole } from "../access/ready-roles";

/** Each user costs a call. */
const MAX_USERS = 500;

export interface Person {
  user: string;
  label: string;
  roles: string[];
  /** The environments whose secrets they may reveal, unless they are an administrator. */
  reveals: string[];
}

export interface Team {
  people: Person[];
  /** The users with which hosts decrypt the secrets. */
  agents: string[];
  omitted: number;
  /** The keys that each role covers. */
  ranges: Map<string, Range[]>;
}

/** Inside its application, shop/prod is "prod". */
export const ownName = (environment: string): string => environment.replace(/.*\//, "");

export const levelOf = ({ roles }: Person, ...scopes: string[]): Level | undefined =>
  [...LEVELS].reverse().find((level) => scopes.some((scope) => roles.includes(readyRole(level, scope))));

/** Somebody may delete a user or a role between its listing and its read. */
const unlessDeleted = (error: unknown) => (hasCode(error, Code.FailedPrecondition) ? undefined : Promise.reject(error));

export async function readTeam(environments: string[], signal: AbortSignal): Promise<Team> {
  const [{ users }, labelOf, granted] = await Promise.all([
    call("auth/user/list", {}, { signal }),
    userLabels(signal),
    readGrants(environments, signal),
  ]);
  async function readPerson(user: string): Promise<Person> {
    const found = await call("auth/user/get", { name: user }, { signal }).catch(unlessDeleted);
    const reveals = environments.filter((_, at) => granted[at]?.reveal_users.includes(user));
    return { user, label: labelOf(user), roles: found?.roles ?? [], reveals };
  }
  async function readRole(role: string): Promise<[string, Range[]]> {
    return [role, (await call("auth/role/get", { role }, { signal }).catch(unlessDeleted))?.perm ?? []];
  }
  const agents = [...new Set(granted.flatMap((each) => each?.agents ?? []))];
  const names = users.filter((user) => !isHost(user, []));
  const read = await Promise.all(names.slice(0, MAX_USERS).map(readPerson));
  // Somebody may use their own login for an agent, and must not vanish from the list.
  const hasRightsOfPerson = ({ roles, reveals }: Person) => reveals.length > 0 || roles.some((role) => role === "root" || role.startsWith(readyRole("editor", "")));
  const people = read.filter((each) => !isHost(each.user, agents) || hasRightsOfPerson(each));
  const roles = [...new Set(people.flatMap(({ roles }) => roles))].filter((role) => role !== "root");
  return { people, agents, omitted: names.length - read.length, ranges: new Map(await Promise.all(roles.map(readRole))) };
}
