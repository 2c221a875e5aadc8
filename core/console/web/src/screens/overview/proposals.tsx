import { type ChangeSet, call, type Init, type ListChangeSetsRequest } from "../../api";
import { useAction, useLoad } from "../../state/load";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, Loaded } from "../../ui";
import { isUnseenRejection, noteAsSeen } from "../changes/rejections";
import { ChangeSetRows, isMet, POLLED, roleToTake } from "../changes/summary";

/** A store has at most 1,000 open change sets. Without a limit, the scheduled ones would not show their conflicts. */
export async function listAll(request: Init<ListChangeSetsRequest>, signal: AbortSignal): Promise<ChangeSet[]> {
  const sets: ChangeSet[] = [];
  for (;;) {
    const before_id = sets.at(-1)?.id;
    const page = await call("changesets/list", { ...request, limit: 100, before_id }, { signal });
    sets.push(...page.change_sets);
    if (!page.more) return sets;
  }
}

async function read(signal: AbortSignal) {
  const list = (scheduled: boolean) => listAll({ states: ["OPEN"], scheduled }, signal);
  const [open, scheduled, rejected] = await Promise.all([list(false), list(true), listAll({ states: ["REJECTED"] }, signal)]);
  const timeOf = (set: ChangeSet) => Number((set.awaits_end ? set.period?.end_unix_ms : set.schedule?.at_unix_ms) ?? 0);
  return { open, rejected: rejected.filter(({ steps }) => isUnseenRejection(steps)), due: scheduled.filter(timeOf).sort((a, b) => timeOf(a) - timeOf(b)) };
}

/** A change set in conflict needs its author, and one with all its approvals needs no further review. */
function awaitsReview(set: ChangeSet): boolean {
  const { may_approve, conflicts, requirements, steps } = set;
  return (may_approve || !!roleToTake(set)) && !conflicts && (!requirements.every(isMet) || !steps.some(({ kind }) => kind === "APPROVED"));
}

export function Proposals() {
  const { user, auth_enabled, writable } = identity.value;
  return (
    <Loaded load={useLoad(read, [], POLLED)}>
      {({ open, rejected, due }) => (
        <>
          {rejected.length > 0 && <Rejected sets={rejected} />}
          {due.length > 0 && <Group title="Scheduled" sets={due} />}
          {auth_enabled && user ? (
            <>
              <Group title="Awaiting your review" sets={open.filter(awaitsReview)} none="Nothing awaits your review." />
              {writable.length > 0 && (
                <Group
                  title="Your open proposals"
                  sets={open.filter(({ steps }) => steps[0]?.user === user)}
                  none="You have no open proposal."
                />
              )}
            </>
          ) : (
            <Group
              title="Open proposals"
              sets={open}
              none="There are no open proposals. To make one, edit values and review your draft."
            />
          )}
        </>
      )}
    </Loaded>
  );
}

function Rejected({ sets }: { sets: ChangeSet[] }) {
  const dismiss = useAction(() => {
    for (const { steps } of sets) noteAsSeen(steps);
  });
  return (
    <Card flush title="Your rejected proposals" actions={<Button small onClick={dismiss.run}>Dismiss</Button>}>
      <ChangeSetRows sets={sets} />
    </Card>
  );
}

function Group({ title, sets, none }: { title: string; sets: ChangeSet[]; none?: string }) {
  return (
    <Card flush title={title} actions={<a href={href("changes")}>All proposals</a>}>
      {sets.length ? <ChangeSetRows sets={sets} /> : <p class="card-body muted">{none}</p>}
    </Card>
  );
}
