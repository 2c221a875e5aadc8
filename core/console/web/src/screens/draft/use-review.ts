// The last step of a draft and of an undo: planning the edits, and sending them.
import { signal } from "@preact/signals";
import { call } from "../../api";
import { count } from "../../lib/format";
import { addToDraft, type DraftEntry, draft, draftReason } from "../../state/draft";
import { type Load, useLoad } from "../../state/load";
import { href, navigate, route } from "../../state/router";
import { identity } from "../../state/session";
import { toast } from "../../ui";
import { changesOf, type Group, isBlocked, planEdits } from "./plan";
import { type Outcome, send } from "./send";

export interface Edits {
  entries: DraftEntry[];
  /** Whether the entries take back an earlier change. */
  isUndo?: boolean;
  reason: string;
  setReason: (reason: string) => void;
  replace: (entry: DraftEntry) => void;
  remove: (entries: DraftEntry[]) => void;
}

export const draftEdits = (): Edits => ({
  entries: draft.value,
  reason: draftReason.value,
  setReason(reason) {
    draftReason.value = reason;
  },
  replace: addToDraft,
  // During a slow write, the user may have edited one of its keys again. That entry is another one, and stays.
  remove(entries) {
    const removed = new Set(entries);
    draft.value = draft.value.filter((entry) => !removed.has(entry));
    if (!draft.value.length) draftReason.value = "";
  },
});

/** What the last save has done, until the user goes elsewhere. */
export const outcomes = signal<Outcome[]>([]);

/** Counts this tab's writes. An editor reads its key again after each, so that the next edit has that write as its base. */
export const saves = signal(0);

export function forgetOutcomes(): void {
  outcomes.value = [];
}

addEventListener("hashchange", forgetOutcomes);

/** Only the proposal's own page shows how it interferes with scheduled changes. */
const meetsSchedule = (id: bigint): Promise<boolean> =>
  call("changesets/get", { id }, { masked: true }).then(
    ({ change_set }) => !!(change_set?.warnings.length || change_set?.timelines.length),
    () => true,
  );

/** The keys that a failure has left in the draft. Saving them completes that change. */
let unfinished = new Set<string>();

/** If an environment fails, it keeps its edits, and so do those after it. */
export async function sendAll(groups: Group[], edits: Edits, proposesAll = false): Promise<void> {
  const earlier = edits.entries.some(({ key }) => unfinished.has(key)) ? outcomes.value : [];
  const done: Outcome[] = [];
  const finished: DraftEntry[] = [];
  try {
    for (const group of groups) {
      if (changesOf(group).length) done.push(await send(group, proposesAll || group.isProtected, edits.reason.trim()));
      finished.push(...group.items.map(({ entry }) => entry));
    }
  } finally {
    if (finished.length) edits.remove(finished);
    if (done.length) {
      saves.value++;
      outcomes.value = [...earlier, ...done.map((outcome) => ({ ...outcome, isUndo: edits.isUndo }))];
      unfinished = new Set(edits.entries.filter((entry) => !finished.includes(entry)).map(({ key }) => key));
    }
  }
  if (!done.length) toast("Nothing has changed.");
  const id = done.length === 1 ? done[0]?.proposal : undefined;
  if (id && (route.value.screen !== "application" || (await meetsSchedule(id)))) navigate(href("changes", { id }));
}

export interface Review {
  edits: Edits;
  load: Load<Group[]>;
  isReady: boolean;
  /** The numbers of the changes that need no proposal, and of the others. */
  saved: number;
  proposed: number;
  submit: (proposesAll?: boolean) => Promise<void>;
}

export function useReview(edits: Edits): Review {
  const { entries } = edits;
  const load = useLoad((signal) => planEdits(entries, signal), [entries, identity.value], {
    live: (changed) => entries.some(({ key }) => key === changed),
  });
  const groups = load.data ?? [];
  const saved = groups.filter(({ isProtected }) => !isProtected).flatMap(changesOf).length;
  const proposed = groups.flatMap(changesOf).length - saved;
  const isReady = saved + proposed > 0 && !groups.some(isBlocked);
  return { edits, load, isReady, saved, proposed, submit: (proposesAll) => sendAll(groups, edits, proposesAll) };
}

export function actionOf({ saved, proposed }: Review): string {
  if (saved && proposed) return `Save ${saved} and propose ${proposed}`;
  if (proposed) return `Propose ${count(proposed, "change")}`;
  return saved ? `Save ${count(saved, "change")}` : "Save";
}
