// The store does not record who has read a proposal, so the browser remembers the rejections that an author has seen.
import type { ChangeSetStep } from "../../api";
import { identity } from "../../state/session";

/** The store keeps no more change sets. */
const MAX_REMEMBERED = 2000;

const storageName = (): string => `rejections ${identity.value.user}`;
const readSeen = (): string[] => localStorage.getItem(storageName())?.split(" ") ?? [];

/** Unlike an id, the time of a proposal stays unique after a restore. */
const timeOf = (steps: ChangeSetStep[]): string => String(steps[0]?.time_unix_ms);

export const isUnseenRejection = (steps: ChangeSetStep[]): boolean =>
  steps.at(-1)?.kind === "REJECTED" && steps[0]?.user === identity.value.user && !readSeen().includes(timeOf(steps));

export function noteAsSeen(steps: ChangeSetStep[]): void {
  if (isUnseenRejection(steps)) localStorage.setItem(storageName(), [...readSeen(), timeOf(steps)].slice(-MAX_REMEMBERED).join(" "));
}
