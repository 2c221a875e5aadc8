import { diffArrays } from "diff";
import type { Bytes } from "./bytes";
import { readable } from "./values";

/** Bounds the time of a comparison. Beyond it, everything between the first and the last difference is replaced. */
const MAX_EDITS = 1500;

/** A line with its numbers, from 1, in the versions that have it. */
export interface Line {
  text: string;
  before?: number;
  after?: number;
}

export const linesOf = (value: Bytes | undefined): string[] => (value === undefined ? [] : readable(value).split("\n"));

/** A property that is appended gives the line before it a comma, which is no change of that line. */
export const withoutCommas = (lines: string[]): string[] => lines.map((line) => line.replace(/,$/, ""));

export function compareLines(before: string[], after: string[]): Line[] {
  const shorter = Math.min(before.length, after.length);
  let head = 0;
  let tail = 0;
  while (head < shorter && before[head] === after[head]) head++;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const removed = before.slice(head, before.length - tail);
  const added = after.slice(head, after.length - tail);
  const parts: { value: string[]; added?: boolean; removed?: boolean }[] = [
    { value: after.slice(0, head) },
    ...(diffArrays(removed, added, { maxEditLength: MAX_EDITS }) ?? [
      { value: removed, removed: true },
      { value: added, added: true },
    ]),
    { value: after.slice(after.length - tail) },
  ];
  const number = { before: 0, after: 0 };
  return parts.flatMap((part) =>
    part.value.map((text) => ({
      text,
      before: part.added ? undefined : ++number.before,
      after: part.removed ? undefined : ++number.after,
    })),
  );
}
