import { call, type Notification, type NotificationStatus } from "../../api";
import { count } from "../../lib/format";
import { storedForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { href, route } from "../../state/router";
import { Badge, type Column, Confirm } from "../../ui";
import { showRange } from "../access/scope";
import { DeadLetters } from "./dead-letters";
import { NotificationDialog } from "./notification-dialog";
import { formOf, KINDS, kindsOf, NEW_RULE, type NotificationForm } from "./notification-form";
import { POLLED, RuleList } from "./rule-list";

type Rule = Notification & NotificationStatus;

function Target({ rule: { webhook, slack, email } }: { rule: Rule }) {
  if (webhook)
    return (
      <>
        <p>Webhook</p>
        <small>{webhook.url}</small>
      </>
    );
  if (slack)
    return (
      <>
        <p>Slack {slack.channel}</p>
        <small>{slack.url}</small>
      </>
    );
  return email ? (
    <>
      <p>E-mail</p>
      <small>{email.to.join(", ")}</small>
    </>
  ) : (
    <p>DogStatsD</p>
  );
}

function Delivery({ rule: { name, last_error, dead_letters } }: { rule: Rule }) {
  return (
    <>
      {!last_error && !dead_letters && <Badge tone="good">No failures</Badge>}
      {last_error && (
        <p>
          <Badge tone="bad">Failed</Badge> <small>{last_error}</small>
        </p>
      )}
      {dead_letters > 0 && (
        <a href={href("rules", { tab: "notifications", letters: name })}>{count(dead_letters, "undelivered message")}</a>
      )}
    </>
  );
}

const COLUMNS: Column<Rule>[] = [
  { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
  {
    title: "Reports",
    cell: (rule) => (
      <>
        <p class="mono">{showRange(rule)}</p>
        <small>
          {kindsOf(rule)
            .map((kind) => KINDS[kind] ?? kind)
            .join(", ")}
        </small>
      </>
    ),
  },
  { title: "Sent to", cell: (rule) => <Target rule={rule} /> },
  { title: "Delivery", cell: (rule) => <Delivery rule={rule} /> },
];

async function readRules(signal: AbortSignal): Promise<Rule[]> {
  const { notifications } = await call("notifications/list", {}, { signal });
  return notifications.flatMap((status) => (status.notification ? { ...status, ...status.notification } : []));
}

export function Notifications() {
  const load = useLoad(readRules, [], POLLED);
  const [form, open] = storedForm<NotificationForm>("notification");
  const { letters } = route.value.query;
  if (letters) return <DeadLetters key={letters} name={letters} />;
  return (
    <>
      <RuleList
        title="Notification rules"
        load={load}
        columns={COLUMNS}
        nameOf={({ name }) => name}
        addLabel="Add a rule"
        onAdd={() => open(NEW_RULE)}
        onEdit={(rule) => open({ ...formOf(rule), original: rule.notification })}
        removal={({ name }) => (
          <Confirm
            verb="Remove"
            object={`the rule ${name}`}
            done="The rule is removed."
            onConfirm={() => call("notifications/remove", { name })}
          >
            The messages that it has not delivered yet are discarded.
          </Confirm>
        )}
      >
        Get notified of changes, reviews and canary releases by webhook, Slack, e-mail or DogStatsD.
      </RuleList>
      {form && load.data && <NotificationDialog form={form} />}
    </>
  );
}
