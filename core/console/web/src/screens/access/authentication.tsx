import { useState } from "preact/hooks";
import { call } from "../../api";
import { postJson } from "../../api/http";
import { heartbeat } from "../../state/live";
import { identity, info } from "../../state/session";
import { Button, Confirm, Dialog, Notice, toast } from "../../ui";

async function enable() {
  await postJson("/console/enable-auth", {});
  await heartbeat();
  toast("Authentication is enabled.");
}

const disable = () => call("auth/disable", {}).then(heartbeat);

export function NoLogins() {
  return (
    <Notice>
      This store has no logins yet, so you cannot invite colleagues. On a single host, run <code>sudo cfgctl cluster create --address 127.0.0.1</code>{" "}
      and then <code>sudo cfgctl ui enable http://localhost:2390</code>, which an SSH tunnel reaches. For a public address, see{" "}
      <code>cfgctl ui enable --help</code>.
    </Notice>
  );
}

export function Authentication() {
  const [asking, setAsking] = useState(false);
  if (identity.value.auth_enabled) {
    const action = (
      <Confirm verb="Disable" object="authentication" done="Authentication is disabled." onConfirm={disable}>
        Every client that reaches the store then has full access, and nobody can approve a proposal.
        {info.value?.login === "password" &&
          " This console stops working, because a member serves it only with authentication."}
      </Confirm>
    );
    return (
      <Notice tone="good" actions={action}>
        <strong>Authentication is on.</strong> Each client has only the permissions of its roles.
      </Notice>
    );
  }
  return (
    <>
      <Notice
        tone="warn"
        actions={
          <Button small onClick={() => setAsking(true)}>
            Enable authentication
          </Button>
        }
      >
        <strong>Authentication is off.</strong> Every client has full access. Add the user root and the users of your
        applications, and then enable it.
      </Notice>
      {asking && (
        <Dialog
          danger
          title="Enable authentication?"
          action="Enable"
          onSubmit={enable}
          onClose={() => setAsking(false)}
        >
          <p>
            Applications and agents without credentials lose their access at once, and so does PHP on this host unless
            it has an access rule. The user root gets the role root.
          </p>
          <p>
            On the store's own host, the Unix user root and the user that runs the store keep full access. Anywhere else,
            start this console again with <code>cfgctl --user root ui</code>.
          </p>
        </Dialog>
      )}
    </>
  );
}
