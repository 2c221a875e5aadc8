import { useState } from "preact/hooks";
import { call } from "../../api";
import type { OpenForm } from "../../state/form";
import { Checkbox, Dialog, Select, TextField, toast } from "../../ui";
import { ScopeFields } from "../access/scope";
import { KINDS, type NotificationForm, ruleOf } from "./notification-form";
import { refuseOverwrite } from "./rule-list";

const TARGETS: [NotificationForm["target"], string][] = [
  ["webhook", "Webhook"],
  ["slack", "Slack"],
  ["email", "E-mail"],
  ["dogstatsd", "DogStatsD"],
];
const REFERENCE = "env:CFGSTORE_SECRET_NAME or file:NAME";
const SECRET_HINT = `Optional: ${REFERENCE}.`;

export function NotificationDialog({ form }: { form: OpenForm<NotificationForm> }) {
  const { values, field } = form;
  const { isNew, name, target, kinds } = values;
  // A URL may contain a secret, so it stays out of the browser's storage.
  const [url, setUrl] = useState(values.url);
  const select = (kind: number, checked: boolean) =>
    field("kinds").onChange(checked ? [...kinds, kind] : kinds.filter((other) => other !== kind));
  async function save() {
    const { notifications } = await call("notifications/list", {});
    refuseOverwrite(values.original, notifications.find((each) => each.notification?.name === name)?.notification);
    if (url.includes("…") && (target === "webhook" || target === "slack")) {
      throw new Error("The store hides the secret part of this URL. Enter the whole URL again.");
    }
    await call("notifications/set", { notification: ruleOf({ ...values, url }) });
    toast("The rule is saved.");
  }
  return (
    <Dialog
      wide
      title={isNew ? "Add a notification rule" : "Edit the notification rule"}
      action="Save"
      disabled={!kinds.length}
      onSubmit={save}
      onClose={form.close}
    >
      <div class="columns">
        <TextField
          required
          label="Name"
          hint="Letters, digits, dots, hyphens and underscores."
          disabled={!isNew}
          {...field("name")}
        />
        <Select
          label="Target"
          options={TARGETS}
          hint={target === "dogstatsd" && "Every member needs --dogstatsd-url."}
          {...field("target")}
        />
        {target === "webhook" && (
          <>
            <TextField mono required type="url" label="URL" value={url} onChange={setUrl} />
            <TextField mono label="Source of the signing secret" hint={SECRET_HINT} {...field("secret")} />
          </>
        )}
        {target === "slack" && (
          <>
            <TextField
              mono
              required
              label="URL"
              hint={`The store never shows a URL again, so prefer ${REFERENCE}.`}
              value={url}
              onChange={setUrl}
            />
            <TextField label="Channel" hint="Optional." {...field("channel")} />
          </>
        )}
        {target === "email" && (
          <>
            <TextField required label="Sender" {...field("from")} />
            <TextField required label="Recipients" hint="Separate them with commas." {...field("to")} />
            <TextField
              mono
              required
              label="Mail server"
              hint="smtp://, smtp+starttls:// or smtps://, and the host."
              {...field("server")}
            />
            <TextField label="SMTP user" hint="Optional." {...field("user")} />
            <TextField mono label="Source of the SMTP password" hint={SECRET_HINT} {...field("password")} />
          </>
        )}
      </div>
      <ScopeFields {...field("scope")} />
      <fieldset class="choices">
        <legend>Events</legend>
        {KINDS.map((label, kind) => (
          <Checkbox
            key={label}
            label={label}
            checked={kinds.includes(kind)}
            onChange={(checked) => select(kind, checked)}
          />
        ))}
        <small>
          Choose at least one. Emergencies, kill switches and changes of protection are always reported.
        </small>
      </fieldset>
      {target !== "dogstatsd" && (
        <Checkbox
          label="Include the values, except encrypted secrets"
          checked={values.values}
          onChange={field("values").onChange}
        />
      )}
    </Dialog>
  );
}
