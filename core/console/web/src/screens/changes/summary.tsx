import type { ChangeSet, Requirement } from "../../api";
import { showKey } from "../../lib/bytes";
import { authorName, count } from "../../lib/format";
import { showComment } from "../../lib/words";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, Paged, showWithZone, Time } from "../../ui";
import { mayTakeRole } from "../access/ready-roles";
import { Place, useNaming } from "./key-title";

/** Change sets have no watch. */
export const POLLED = { live: false, pollMs: 2000 } as const;
const TITLE_LENGTH = 100;

export const isMet = ({ rule, approved_by }: Requirement): boolean => approved_by.length >= (rule?.approvals ?? 0);

/** Returns the role that an administrator lacks for an approval, and can take with it. */
export function roleToTake({ state, may_approve, steps, requirements }: ChangeSet): string | undefined {
  if (state !== "OPEN" || may_approve || steps[0]?.user === identity.value.user) return;
  return requirements.find((each) => !isMet(each) && each.rule && mayTakeRole(each.rule.role))?.rule?.role;
}

/** An approval that no longer counts has no user. */
export const hasApproval = ({ steps }: ChangeSet): boolean => steps.some(({ kind, user }) => kind === "APPROVED" && user);

/** Whether merging gives a result that its reviewers have not seen. A listing does not tell. */
export const isUnseen = ({ id, timelines }: ChangeSet): boolean =>
  timelines.some(({ steps }) => steps.some((step) => step.change_set === id && step.outcome === "HELD_BACK"));

export const demandsRelease = (set: ChangeSet): boolean => set.requirements.some(({ rule }) => rule?.require_release);

export const isOverdue = ({ schedule }: Pick<ChangeSet, "schedule">): boolean =>
  !!schedule && schedule.at_unix_ms <= Date.now();

/** Says when a change set starts and ends, as far as that is still to come. */
export function timesText({ state, schedule, period, awaits_end, amends }: ChangeSet): string {
  const end = period?.end_unix_ms ? showWithZone(period.end_unix_ms) : "";
  if (awaits_end) return `It ends on ${end}.`;
  if (state !== "OPEN") return "";
  if (amends) return `Once published, it replaces proposal ${amends}, and ends on ${end}.`;
  if (schedule && isOverdue({ schedule })) {
    return `It was due on ${showWithZone(schedule.at_unix_ms)}, so an approval can start it at once.${end && ` It ends on ${end}.`}`;
  }
  if (!period) {
    const start = schedule?.release ? "Its release starts" : "It will be published";
    return schedule ? `${start} on ${showWithZone(schedule.at_unix_ms)}.` : "";
  }
  const times = `on ${showWithZone(period.start_unix_ms)} and ${end ? `end on ${end}` : "have no end"}.`;
  return schedule ? `It will start ${times}` : `It is no longer scheduled. It was to start ${times}`;
}

export function titleOf({ description }: ChangeSet): string {
  const line = [...showComment(description).trim().replace(/\n.*/s, "")];
  return line.slice(0, TITLE_LENGTH).join("") + (line.length > TITLE_LENGTH ? "…" : "");
}

export function StateBadge({ set }: { set: ChangeSet }) {
  const last = set.steps.at(-1)?.kind;
  if (set.awaits_end) return last === "MISSED" ? <Badge tone="bad">End delayed</Badge> : <Badge tone="good">Active</Badge>;
  if (last === "ENDED") return <Badge>Ended</Badge>;
  if (last === "CONFLICT") return <Badge tone="warn">Ended with a conflict</Badge>;
  if (set.is_kill_switch) return <Badge tone="warn">Kill switch</Badge>;
  if (last === "EMERGENCY") return <Badge tone="warn">Published in an emergency</Badge>;
  if (set.state === "PUBLISHED") return <Badge tone="good">Published</Badge>;
  if (set.state === "REJECTED") return <Badge tone="bad">Rejected</Badge>;
  if (set.state === "DISCARDED") return <Badge>Discarded</Badge>;
  if (set.state === "WITHDRAWN") return <Badge tone="bad">Undone</Badge>;
  if (set.release?.paused) return <Badge tone="warn">Paused</Badge>;
  if (set.state === "RELEASING") return <Badge tone="info">Releasing</Badge>;
  if (set.conflicts) return <Badge tone="bad">In conflict</Badge>;
  if (!set.requirements.every(isMet)) return <Badge tone="warn">Needs approval</Badge>;
  if (isUnseen(set) || (set.schedule && last === "MISSED")) return <Badge tone="bad">Held back</Badge>;
  if (set.schedule) return <Badge tone="info">Scheduled</Badge>;
  if (last === "MISSED") return <Badge tone="bad">Missed its schedule</Badge>;
  return <Badge tone="info">{hasApproval(set) ? "Approved" : "Open"}</Badge>;
}

export function Byline({ set }: { set: ChangeSet }) {
  const [proposal] = set.steps;
  const naming = useNaming().data;
  return (
    <span>
      #{String(set.id)} by {authorName(proposal?.author)} · <Time unixMs={proposal?.time_unix_ms ?? 0} /> ·{" "}
      {count(set.keys, "change")}
      {set.prefix && (
        <>
          {" "}
          ·{" "}
          <Place name={set.prefix} naming={naming}>
            <code>
              {showKey(set.prefix)}
              {set.keys > 1 && "*"}
            </code>
          </Place>
        </>
      )}
    </span>
  );
}

function ChangeSetRow({ set }: { set: ChangeSet }) {
  const rejection = set.steps.find(({ kind }) => kind === "REJECTED");
  const remark = rejection ? `Rejected by ${authorName(rejection.author)}${rejection.comment && `: ${rejection.comment}`}` : timesText(set);
  return (
    <li class="row">
      <div class="entry-text">
        <a class="entry-title" href={href("changes", { id: set.id })}>
          {titleOf(set)}
        </a>
        <small>
          <Byline set={set} />
        </small>
        {remark && <small>{remark}</small>}
      </div>
      <StateBadge set={set} />
    </li>
  );
}

export function ChangeSetRows({ sets }: { sets: ChangeSet[] }) {
  return <Paged items={sets}>{(shown) => <ul class="entries">{shown.map((set) => <ChangeSetRow key={String(set.id)} set={set} />)}</ul>}</Paged>;
}
