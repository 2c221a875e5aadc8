// A start runs with the rights of the user who has scheduled it. It is missed once that user has a new password or is deleted.
import type { ChangeSet } from "../../api";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Notice } from "../../ui";
import { titleOf } from "../changes/summary";
import { listAll } from "../overview/proposals";

const schedulerOf = ({ steps }: ChangeSet) => steps.filter(({ kind }) => kind === "SCHEDULED").at(-1)?.user;

/** Names the proposals whose start a user has scheduled. */
export function ScheduledStarts({ user }: { user: string }) {
  const { data = [] } = useLoad((signal) => listAll({ states: ["OPEN"], scheduled: true }, signal), [], { live: false });
  // The list also has running temporary changes. Those have no schedule, and end without their user.
  const sets = data.filter((set) => set.schedule && schedulerOf(set) === user);
  if (!sets.length) return null;
  return (
    <Notice tone="warn">
      {user === identity.value.user ? "You have" : "This user has"} scheduled the proposals below. They will not start unless somebody
      schedules them again afterwards: open each one, choose Unschedule, and then set its time with Schedule.
      {sets.some(({ period }) => period) && " Only the author or an administrator can do that if a proposal has an end or allows other edits."}
      {sets.map((set) => (
        <div key={String(set.id)}>
          <a href={href("changes", { id: set.id })}>
            Proposal {String(set.id)} ({titleOf(set)})
          </a>
        </div>
      ))}
    </Notice>
  );
}
