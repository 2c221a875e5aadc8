import type { Author } from "../gen/api";

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export const formatNumber = (number: number | bigint): string => numbers.format(number);

/** Returns, for example, "1 key" or "1,200 keys". */
export function count(number: number | bigint, one: string, many = `${one}s`): string {
  return `${formatNumber(number)} ${Number(number) === 1 ? one : many}`;
}

export function formatSize(bytes: number | bigint): string {
  const power = Math.min(3, Math.floor(Math.log2(Number(bytes) || 1) / 10));
  return `${formatNumber(Number(bytes) / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

export function authorName(author: Author | undefined): string {
  return author?.user || (author?.client && `${author.client} (unverified)`) || author?.address || "unknown";
}
