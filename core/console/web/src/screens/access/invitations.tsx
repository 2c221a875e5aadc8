import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type CreatedInvitation, call, type Invitation } from "../../api";
import { capitalised } from "../../lib/format";
import { useAction, useLoad } from "../../state/load";
import { route, setQuery } from "../../state/router";
import { identity } from "../../state/session";
import { Badge, Button, Card, type Column, Confirm, Empty, ErrorNotice, Field, Loaded, Notice } from "../../ui";
import { showWithZone, Table, type Tone, toast } from "../../ui";
import { POLLED } from "../rules/rule-list";
import { NoLogins } from "./authentication";
import { InviteDialog } from "./invite-dialog";

const TONES: Record<string, Tone> = { open: "info", accepted: "good" };

const COLUMNS: Column<Invitation>[] = [
  { title: "User", cell: ({ user }) => <strong>{user}</strong> },
  { title: "Role", cell: ({ role, scope }) => `${capitalised(role)} of ${scope}` },
  { title: "Invited by", cell: ({ invited_by }) => invited_by || "A local administrator" },
  {
    title: "State",
    cell: ({ state, expires }) => (
      <>
        <Badge tone={TONES[state]}>{capitalised(state)}</Badge>{" "}
        {state === "open" && <span class="muted">until {showWithZone(expires * 1000n)}</span>}
      </>
    ),
  },
  {
    title: "Actions",
    kind: "actions",
    cell: ({ user, state }) =>
      state === "open" && (
        <Confirm
          verb="Revoke"
          object={`the invitation for ${user}`}
          done="The invitation is revoked."
          onConfirm={() => call("invitations/revoke", { user })}
        >
          Its link stops working.
        </Confirm>
      ),
  },
];

export function Invitations() {
  const { invite } = route.value.query;
  const [created, setCreated] = useState<CreatedInvitation>();
  const load = useLoad((signal) => call("invitations/list", {}, { signal }), [], POLLED);
  if (!identity.value.auth_enabled) return <NoLogins />;
  const state = load.data?.invitations.find(({ user }) => user === created?.invitation?.user)?.state;
  return (
    <>
      {created && !invite && (state ?? "open") === "open" && <Link key={created.link} {...created} />}
      <Card flush>
        <Loaded load={load}>
          {({ invitations: rows }) =>
            rows.length ? (
              <Table label="Invitations" rows={rows} rowKey={(row) => rows.length - rows.indexOf(row)} columns={COLUMNS} />
            ) : (
              <Empty icon="access" title="No invitations">
                An invitation is a link with which a colleague chooses a password and gets a role.
              </Empty>
            )
          }
        </Loaded>
      </Card>
      {invite && load.data && (
        <InviteDialog
          suggested={invite}
          offer={load.data}
          onCreated={setCreated}
          onClose={() => setQuery({ tab: "invitations", invite: undefined })}
        />
      )}
    </>
  );
}

function Link({ link, invitation, warnings }: CreatedInvitation) {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => input.current?.focus(), []);
  const copy = useAction(() => navigator.clipboard.writeText(link).then(() => toast("The link is copied.")));
  return (
    <Card title={`Send this link to ${invitation?.user}`}>
      <Field label="Invitation link" hint="It works once, for whoever has it, and is not shown again.">
        <input ref={input} class="mono" readOnly value={link} onFocus={(event) => event.currentTarget.select()} />
      </Field>
      <div class="row">
        <Button onClick={copy.run}>Copy the link</Button>
      </div>
      <ErrorNotice error={copy.error} />
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {capitalised(warning)}
        </Notice>
      ))}
    </Card>
  );
}
