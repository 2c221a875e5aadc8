import { signal } from "@preact/signals";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Code, call, hasCode, type Invitation } from "../api";
import { useNewPassword } from "../screens/access/password";
import { useAction } from "../state/load";
import { href, replaceAddress } from "../state/router";
import { loggedIn, logInWithPassword } from "../state/session";
import { Button, Card, ErrorNotice, Field, Form, Loading, Notice } from "../ui";
import { Front } from "./login";

/** The secret of the link with which the page was opened. It stays only in memory. */
export const invitationSecret = signal<string | undefined>(undefined);

function takeFromAddress() {
  const secret = /^#invite=(\w{0,100})/.exec(location.hash)?.[1];
  if (secret === undefined) return;
  replaceAddress(href("overview"));
  invitationSecret.value = secret;
}
takeFromAddress();
addEventListener("hashchange", takeFromAddress);

function leave() {
  invitationSecret.value = undefined;
}

/** Opening the link uses nothing up, because mail filters and chat programs open links too. */
export function AcceptInvitation({ secret }: { secret: string }) {
  const [invitation, setInvitation] = useState<Invitation>();
  const password = useNewPassword();
  const lookup = useAction(async () =>
    setInvitation(await call("invitations/accept", { secret, dry_run: true }, { anonymous: true })),
  );
  const accept = useAction(async () => {
    const chosen = password.confirmed();
    const { user } = await call("invitations/accept", { secret, password: chosen }, { anonymous: true });
    await logInWithPassword(user, chosen).finally(leave);
  });
  const start = useRef(lookup.run).current;
  useLayoutEffect(() => void start(), [start]);
  useLayoutEffect(() => {
    if (invitation) document.querySelector<HTMLElement>(".entrance [type=password]")?.focus();
  }, [invitation]);
  const refusal = [lookup.error, accept.error].find((error) => hasCode(error, Code.PermissionDenied));
  const back = <Button onClick={leave}>{loggedIn.value ? "Back to the console" : "Go to the login"}</Button>;

  function content() {
    if (refusal) return <ErrorNotice error={refusal} />;
    if (!invitation) return lookup.error ? <ErrorNotice error={lookup.error} onRetry={start} /> : <Loading />;
    return (
      <Form onSubmit={accept.run}>
        <p>
          You are invited as <strong>{invitation.role}</strong> of <strong>{invitation.scope}</strong>. Choose a password
          to create your account.
        </p>
        {loggedIn.value && <Notice tone="warn">This tab then changes to the new account, and loses any unsaved edits.</Notice>}
        <Field label="User">
          <input readOnly autocomplete="username" value={invitation.user} />
        </Field>
        {password.fields}
        <ErrorNotice error={accept.error} />
        <Button submit kind="primary" disabled={accept.busy}>
          Create my account
        </Button>
      </Form>
    );
  }
  return (
    <Front title={refusal ? "This link does not work" : "Welcome to cfgstore"}>
      <Card>
        {content()}
        {(!!refusal || loggedIn.value) && back}
      </Card>
    </Front>
  );
}
