import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { token } from "../api/http";
import { heartbeat, heartbeatError } from "../state/live";
import { useAction } from "../state/load";
import { setQuery } from "../state/router";
import { info, loadInfo, loggedIn, logInWithCode, logInWithPassword, owner, shareLogin, wasLoggedIn } from "../state/session";
import { finishSignOn, startSignOn } from "../state/sign-on";
import { Button, Card, ErrorNotice, Form, Loading, Notice, TextField } from "../ui";

shareLogin();

/** Uses the code in the address, if there is one, and removes it from the browser's history. */
async function enter(): Promise<void> {
  const code = /^#code=(.*)/.exec(location.hash)?.[1];
  if (code !== undefined) setQuery({});
  await Promise.all([loadInfo(), code ? logInWithCode(code) : finishSignOn()]);
}

/** Fills the page while nobody is logged in. */
export function Entrance() {
  const entry = useAction(enter);
  const start = useRef(entry.run).current;
  useLayoutEffect(() => {
    void start();
    addEventListener("hashchange", () => location.hash.startsWith("#code=") && start());
  }, [start]);
  if (loggedIn.value) return null;

  function content() {
    if (token.value && heartbeatError.value) return <ErrorNotice error={heartbeatError.value} onRetry={heartbeat} />;
    if (!info.value && entry.error) return <ErrorNotice error={entry.error} onRetry={start} />;
    if (!info.value || entry.busy || token.value) return <Loading />;
    return <Login withCode={info.value.login === "code"} earlierError={entry.error} />;
  }
  return <Front title="cfgstore console">{content()}</Front>;
}

export function Front({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <main class="entrance stack">
      <img src="icon.svg" alt="" width="44" height="44" />
      <h1>{title}</h1>
      {children}
    </main>
  );
}

function Login({ withCode, earlierError }: { withCode: boolean; earlierError: unknown }) {
  const [user, setUser] = useState(owner.value.startsWith("oidc:") ? "" : owner.value);
  const [secret, setSecret] = useState("");
  const sso = info.value?.sso;
  const login = useAction(async (atProvider?: boolean) => {
    if (atProvider) return startSignOn();
    // A restarted server may have another keyring.
    await loadInfo();
    await (withCode ? logInWithCode(secret.replace(/.*#code=/, "").trim()) : logInWithPassword(user, secret));
  });
  useLayoutEffect(() => {
    document.querySelector<HTMLElement>(".entrance:not(:focus-within) :is(input:invalid, .primary)")?.focus();
  }, []);
  return (
    <Card>
      <Form onSubmit={login.run}>
        {wasLoggedIn.value && <Notice>Your session has ended. Log in again to continue with your edits.</Notice>}
        {sso && (
          <>
            <Button kind="primary" disabled={login.busy} onClick={() => login.run(true)}>
              Log in with single sign-on
            </Button>
            <p class="muted">Or use a password:</p>
          </>
        )}
        {withCode ? (
          <>
            <p>
              Press Enter in the terminal where <code>cfgctl ui</code> runs. It prints an address that works once.
            </p>
            <TextField required mono label="Address or code" value={secret} onChange={setSecret} />
          </>
        ) : (
          <>
            <TextField required label="User" autocomplete="username" value={user} onChange={setUser} />
            <TextField
              required
              label="Password"
              type="password"
              autocomplete="current-password"
              value={secret}
              onChange={setSecret}
            />
          </>
        )}
        <ErrorNotice error={login.error ?? earlierError} />
        <Button submit kind={sso ? undefined : "primary"} disabled={login.busy}>
          Log in
        </Button>
      </Form>
    </Card>
  );
}
