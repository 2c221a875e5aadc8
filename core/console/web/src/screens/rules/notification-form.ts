import type { Init, Notification } from "../../api";
import { NEW_SCOPE, rangeOf, scopeOf } from "../access/scope";

/** The index is the number of the kind. */
export const KINDS = [
  "changed",
  "deleted",
  "proposed",
  "approved",
  "rejected",
  "published",
  "discarded",
  "emergency",
  "protection",
  "released",
  "advanced",
  "paused",
  "resumed",
  "withdrawn",
  "scheduled",
  "unscheduled",
  "missed",
  "ended",
  "conflict",
];
const DEFAULT_KINDS = [0, 1];

export const kindsOf = ({ kinds }: Notification): number[] => (kinds.length ? kinds : DEFAULT_KINDS);

export const NEW_RULE = {
  isNew: true,
  name: "",
  scope: NEW_SCOPE,
  kinds: DEFAULT_KINDS,
  values: false,
  target: "webhook" as "webhook" | "slack" | "email" | "dogstatsd",
  url: "",
  secret: "",
  channel: "",
  server: "",
  from: "",
  to: "",
  user: "",
  password: "",
};

export type NotificationForm = typeof NEW_RULE & { original?: Notification };

export function formOf(rule: Notification): NotificationForm {
  const { name, values, webhook, slack, email } = rule;
  const form = { ...NEW_RULE, isNew: false, name, values, scope: scopeOf(rule), kinds: kindsOf(rule) };
  if (webhook) return { ...form, target: "webhook", ...webhook };
  if (slack) return { ...form, target: "slack", ...slack };
  if (email) return { ...form, target: "email", ...email, to: email.to.join(", ") };
  return { ...form, target: "dogstatsd" };
}

export function ruleOf(form: NotificationForm): Init<Notification> {
  const { name, scope, kinds, values, target, url, secret, channel, server, from, user, password } = form;
  // A comma inside a quoted name does not end a recipient.
  const to = form.to.match(/(?:"[^"]*"|[^,])+/g)?.flatMap((recipient) => recipient.trim() || []);
  const targets = {
    webhook: { url, secret },
    slack: { url, channel },
    email: { server, from, to, user, password },
    dogstatsd: {},
  };
  return { name, ...rangeOf(scope), kinds, values: values && target !== "dogstatsd", [target]: targets[target] };
}
