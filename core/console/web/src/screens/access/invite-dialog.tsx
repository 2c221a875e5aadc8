import { useState } from "preact/hooks";
import { type CreatedInvitation, call, type ListInvitationsResponse } from "../../api";
import { capitalised, count } from "../../lib/format";
import { useLoad } from "../../state/load";
import { info } from "../../state/session";
import { Dialog, ErrorNotice, Select, TextField } from "../../ui";
import { readScopes, scopeOf } from "./ready-scopes";

interface Props {
  suggested: string;
  offer: ListInvitationsResponse;
  onCreated: (created: CreatedInvitation) => void;
  onClose: () => void;
}

export function InviteDialog({ suggested, offer, onCreated, onClose }: Props) {
  // Nobody else can open the address of `cfgctl ui`.
  const isPrivate = info.value?.login === "code";
  const [console_url, setUrl] = useState(isPrivate ? offer.console_url : location.origin);
  const [user, setUser] = useState("");
  const [scope, setScope] = useState(scopeOf(suggested));
  const [role, setRole] = useState(offer.roles[0]?.name ?? "");
  const [days, setDays] = useState("7");
  const { data: scopes = [], error } = useLoad((signal) => readScopes(scopeOf(suggested), signal), [], { live: false });
  async function create() {
    if (!scope) throw new Error("Choose an application or an environment.");
    const ttl_secs = BigInt(days) * 86_400n;
    onCreated(await call("invitations/create", { user: user.trim(), role, scope, ttl_secs, console_url }));
  }
  return (
    <Dialog title="Invite a colleague" action="Create the link" onSubmit={create} onClose={onClose}>
      <TextField required label="User name" hint="For example, their e-mail address." value={user} onChange={setUser} />
      <Select label="Access to" value={scope} options={[["", "Choose…"], ...scopes]} onChange={setScope} />
      <ErrorNotice error={error} />
      <Select
        label="Role"
        hint={offer.roles.find(({ name }) => name === role)?.description}
        value={role}
        options={offer.roles.map(({ name }) => [name, capitalised(name)])}
        onChange={setRole}
      />
      <Select
        label="The link expires in"
        value={days}
        options={[1, 7, 30].map((each) => [String(each), count(each, "day")])}
        onChange={setDays}
      />
      {isPrivate && (
        <TextField required type="url" label="Address of the team's console" value={console_url} onChange={setUrl} />
      )}
    </Dialog>
  );
}
