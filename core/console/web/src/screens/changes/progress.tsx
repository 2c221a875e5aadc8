import type { ComponentChildren } from "preact";
import { useLayoutEffect } from "preact/hooks";
import type { ChangeSet, ChangeSetStep, ChangeSetStepKind, Environment, Requirement } from "../../api";
import { checkAll } from "../../api/check";
import { authorName, count, person, roleLabel } from "../../lib/format";
import { inOwnWords } from "../../lib/words";
import { useLoad } from "../../state/load";
import { Card, Icon, type IconName, showWithZone, Time, type Tone } from "../../ui";
import { useDeclared } from "../applications/environments";
import { labelOf } from "./key-title";
import { noteAsSeen } from "./rejections";
import { isMet, isUnseen } from "./summary";

const STEPS: Record<ChangeSetStepKind, [verb: string, Tone, IconName]> = {
  UNSPECIFIED: ["took a step", "neutral", "info"],
  PROPOSED: ["proposed", "info", "edit"],
  APPROVED: ["approved", "good", "check"],
  REJECTED: ["rejected", "bad", "alert"],
  PUBLISHED: ["published", "good", "changes"],
  DISCARDED: ["discarded", "neutral", "undo"],
  EMERGENCY: ["published in an emergency", "warn", "alert"],
  RELEASED: ["started the release", "info", "play"],
  ADVANCED: ["advanced the release", "info", "next"],
  PAUSED: ["paused the release", "warn", "pause"],
  RESUMED: ["resumed the release", "info", "play"],
  WITHDRAWN: ["undid the release", "bad", "undo"],
  SCHEDULED: ["scheduled it", "info", "activity"],
  UNSCHEDULED: ["cancelled the schedule", "neutral", "undo"],
  MISSED: ["could not keep the schedule", "bad", "alert"],
  ENDED: ["ended it", "good", "undo"],
  CONFLICT: ["ended it with a conflict", "warn", "alert"],
};

const UTC_TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g;

/** The server writes the comments of some steps itself. */
function commentOf(kind: ChangeSetStepKind, user: string, comment: string): string {
  if (kind === "WITHDRAWN" && user) return comment;
  if (kind === "SCHEDULED") return comment.replace(UTC_TIME, (time) => showWithZone(Date.parse(time)));
  return ["ENDED", "CONFLICT", "MISSED", "UNSCHEDULED", "WITHDRAWN"].includes(kind) ? inOwnWords(comment) : comment;
}

interface ItemProps {
  tone: Tone;
  icon?: IconName;
  title: ComponentChildren;
  children?: ComponentChildren;
}

function Item({ tone, icon = tone === "good" ? "check" : "alert", title, children }: ItemProps) {
  return (
    <li>
      <span class={`progress-mark tone-${tone}`}>
        <Icon name={icon} />
      </span>
      <div class="grow">
        <div>{title}</div>
        {children && <p class="muted written">{children}</p>}
      </div>
    </li>
  );
}

/** Adds the name under which a person from single sign-on has approved. */
function approver(steps: ChangeSetStep[], user: string): string {
  const author = steps.find((step) => step.kind === "APPROVED" && step.user === user)?.author;
  return person(author?.user) ? authorName(author) : user;
}

function Approvals({ requirement, steps, declared }: { requirement: Requirement; steps: ChangeSetStep[]; declared?: Environment[] }) {
  const { rule, approved_by } = requirement;
  if (!rule) return null;
  const met = isMet(requirement);
  const names = approved_by.map((user) => approver(steps, user));
  const title = `${approved_by.length} of ${count(rule.approvals, "approval")} by the role ${roleLabel(rule.role)}`;
  return (
    <Item tone={met ? "good" : "warn"} icon={met ? "check" : "activity"} title={title}>
      <code>{labelOf(rule.prefix, declared)}</code> is protected.{" "}
      {names.length ? `Approved by ${names.join(", ")}.` : "The author cannot approve."}
    </Item>
  );
}

export function Checks({ set }: { set: ChangeSet }) {
  const { id, differences, requirements, conflicts, violations, steps, period } = set;
  // The list of differences shows only its first keys.
  const writes = differences.map(({ key, proposed }) => ({ key, value: proposed }));
  const checked = useLoad((signal) => checkAll(writes, signal, true), [id], { live: false });
  const warned = [...new Set(checked.data?.filter(({ kind }) => kind !== "unverified_secret").map(({ key }) => key))];
  const declared = useDeclared();
  const demands = requirements.filter(({ rule }) => rule?.approvals);
  const gradual = requirements.find(({ rule }) => rule?.require_release)?.rule;
  return (
    <Card title="Checks">
      <ul class="progress" aria-label="Checks" aria-live="polite">
        {demands.map((each) => (
          <Approvals key={each.rule?.prefix} requirement={each} steps={steps} declared={declared} />
        ))}
        {isUnseen(set) && (
          <Item tone="bad" title="Reviewers have not seen its result">
            A key has changed since their approval. They need to check the values over time, and approve again.
          </Item>
        )}
        {!demands.length && <Item tone="good" title="No approval is required" />}
        {gradual && (
          <Item tone="info" icon="play" title="A release in steps is required">
            Changes of <code>{labelOf(gradual.prefix, declared)}</code> are tried on a part of the requests first.
          </Item>
        )}
        {violations?.count ? (
          <Item tone="bad" title={count(violations.count, "schema violation")}>
            The values need a correction in a new draft, or the schema must change.
          </Item>
        ) : (
          <Item tone="good" title="No value violates a schema" />
        )}
        {!!checked.error && <Item tone="warn" title="The values could not be checked" />}
        {warned.length > 0 && (
          <Item tone="warn" title={`${count(warned.length, "key has", "keys have")} a warning`}>
            See {warned.slice(0, 10).map((key) => labelOf(key, declared)).join(", ")} above.
          </Item>
        )}
        {conflicts ? (
          <Item tone="bad" title={`${count(conflicts, "key has", "keys have")} changed since the proposal`}>
            This proposal cannot be published. Choose “Copy to a new draft” under “More” to resolve the conflict.
          </Item>
        ) : (
          <Item tone="good" title={period ? "No conflict with later edits" : "No key has changed since the proposal"} />
        )}
      </ul>
    </Card>
  );
}

export function Steps({ title, steps }: { title: string; steps: ChangeSetStep[] }) {
  useLayoutEffect(() => noteAsSeen(steps), [steps]);
  return (
    <Card title={title}>
      <ol class="progress" aria-label={title}>
        {steps.map(({ kind, author, user, time_unix_ms, comment }) => {
          const [verb, tone, icon] = STEPS[kind] ?? STEPS.UNSPECIFIED;
          const line = (
            <>
              <strong>{authorName(author)}</strong> {verb}{" "}
              <small>
                · <Time unixMs={time_unix_ms} />
              </small>
            </>
          );
          return (
            <Item key={`${kind} ${user} ${time_unix_ms}`} tone={tone} icon={icon} title={line}>
              {commentOf(kind, user, comment)}
            </Item>
          );
        })}
      </ol>
    </Card>
  );
}
