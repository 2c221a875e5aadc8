// The plan of a release, as people write and read it. The server checks the steps and the ranges of the limits.
import type { Init, ReleasePlan } from "../../api";
import { withDecimalPoint } from "../key/form/numbers";

export const NEW_PLAN = {
  steps: "1%, 10%, 50%, 100%",
  wait: "5m",
  manual: false,
  minRequests: "100",
  slow: "1s",
  maxErrors: "5%",
  compareResponses: true,
  expectedDifference: "",
};

export type PlanForm = typeof NEW_PLAN;

const UNIT_MS = new Map([
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["min", 60_000],
  ["s", 1000],
  ["ms", 1],
]);
const QUANTITY = /^\s*(\d{1,9}(?:\.\d+)?)\s*(\S*)\s*$/;

function refuse(label: string, text: string, expected: string): never {
  throw new Error(`${label}: "${text}" is not ${expected}.`);
}

function durationMs(label: string, text: string): bigint {
  const [, number, unit = ""] = QUANTITY.exec(withDecimalPoint(text)) ?? [];
  const size = UNIT_MS.get(unit) ?? (Number(number) === 0 && !unit ? 0 : undefined);
  if (size === undefined) refuse(label, text, "a time such as 500ms, 30s, 5m, 2h or 1d");
  return BigInt(Math.round(Number(number) * size));
}

/** Throws an error that names the first field that cannot be read. */
export function planOf(form: PlanForm): Init<ReleasePlan> {
  const { steps, wait, manual, minRequests, slow, maxErrors, compareResponses, expectedDifference } = form;
  const [, percent, sign] = QUANTITY.exec(maxErrors.replace(",", ".")) ?? [];
  // A comma within a percentage marks decimals, and any other separates two steps.
  const list = steps.replace(/\s+%/g, "%").replace(/((?:^|[\s,])(?:users:|hosts:)?\d+),(?!100%)(\d+%)/g, "$1.$2");
  return {
    // Without steps, the server would choose its own.
    steps: list.match(/[^\s,]+/g) ?? refuse("Steps", steps, "a list such as 1%, 10%, 100%"),
    wait_ms: durationMs("Time for each step", wait),
    manual,
    min_requests: /^\s*\d{1,15}\s*$/.test(minRequests)
      ? BigInt(minRequests)
      : refuse("Requests for each step", minRequests, "a whole number"),
    slow_ms: durationMs("Slow after", slow),
    max_errors: sign === "%" ? Number(percent) / 100 : refuse("Maximum error rate", maxErrors, "a percentage such as 5%"),
    compare_responses: compareResponses,
    expected_difference: compareResponses ? "" : expectedDifference,
  };
}

/** Writes a time with its two largest units, such as "4 min 10 s". */
export function showDuration(ms: number): string {
  let rest = Math.floor(ms);
  const parts = ["d", "h", "min", "s", "ms"].map((unit) => {
    const size = UNIT_MS.get(unit) ?? 1;
    const number = Math.floor(rest / size);
    rest -= number * size;
    return number ? `${number} ${unit}` : "";
  });
  const first = parts.findIndex(Boolean);
  return first < 0 ? "0 s" : `${parts[first]} ${parts[first + 1] ?? ""}`.trim();
}

/** Says who gets the change in a step such as `hosts:10%`. */
export function audienceOf(target = ""): string {
  if (target.startsWith("label:")) return `the hosts with ${target.slice("label:".length)}`;
  if (target === "100%" || target === "hosts:100%") return "all requests";
  const [share, whole = "requests"] = target.split(":").reverse();
  return target === "users:100%" ? "all users" : `${share} of the ${whole}`;
}

/** Returns whether chance decides the group of a request in a step. Only then does the judge gather evidence. */
export const hasLot = (target = ""): boolean => /^(users:)?(?!100%)\d/.test(target);
