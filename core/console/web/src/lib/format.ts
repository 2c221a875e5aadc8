import type { Author } from "../gen/api";

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export const formatNumber = (number: number | bigint): string => numbers.format(number);

const percentages = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

export const formatPercent = (percent: number): string => `${percentages.format(percent)}%`;

/** Returns, for example, "1 key" or "1,200 keys". */
export function count(number: number | bigint, one: string, many = `${one}s`): string {
  return `${formatNumber(number)} ${Number(number) === 1 ? one : many}`;
}

export function formatSize(bytes: number | bigint): string {
  const power = Math.min(3, Math.floor(Math.log2(Number(bytes) || 1) / 10));
  return `${formatNumber(Number(bytes) / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

/** Returns the user and the name of an author from single sign-on, who is `oidc:SUBJECT/NAME`. */
export function person(author = ""): { user: string; name: string } | undefined {
  const [, user, name] = /^(oidc:.*)\/(.*)$/.exec(author) ?? [];
  return user && name ? { user, name } : undefined;
}

export function authorName(author: Author | undefined): string {
  // Every client has a user or an address, so none can pass for a task of the leader.
  const isTask = author?.client === "judge" || author?.client === "scheduler";
  if (isTask && !author.user && !author.address) return author.client === "judge" ? "the canary analysis" : "the scheduler";
  // People can edit their names, so a name never stands alone.
  const found = person(author?.user);
  if (found) return `${found.name} (${found.user})`;
  // A client chooses its own name, so that must not pass for a user.
  return author?.user || (author?.client && `somebody using ${author.client}`) || author?.address || "unknown";
}

export const capitalised = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Shows a role that the server has added, such as `cfgstore:editor:shop`, as "Editor of shop". */
export const roleLabel = (role: string): string =>
  role.replace(/^cfgstore:(viewer|editor|approver):/, (_, name) => `${capitalised(name)} of `).replace(/^cfgstore:reveal:/, "Reveals the secrets of ");
