import { useRef, useState } from "preact/hooks";
import { call } from "../../api";
import { roleLabel } from "../../lib/format";
import { href, navigate } from "../../state/router";
import { Checkbox, Dialog, TextField, toast } from "../../ui";
import { listDeclared } from "../applications/environments";
import { Directory } from "./directory";
import { useNewPassword } from "./password";
import { isHost, readGrants } from "./ready-roles";

async function detail(name: string, signal: AbortSignal) {
  const { roles } = await call("auth/user/get", { name }, { signal });
  return roles.map(roleLabel).join(", ");
}

/** People must stay manageable while the grants cannot be read. */
async function readAgents(signal: AbortSignal): Promise<string[]> {
  const granted = await listDeclared().then((all) => readGrants(all.map(({ name }) => name), signal)).catch(() => []);
  signal.throwIfAborted();
  return granted.flatMap((each) => each?.agents ?? []);
}

/** Each host has a user too, which is no person. */
export function Users({ ofHosts = false }: { ofHosts?: boolean }) {
  const known = useRef<string[] | undefined>(undefined);
  async function list(signal: AbortSignal) {
    // The list is polled, and each environment costs a call.
    known.current ??= await readAgents(signal);
    const agents = known.current;
    return (await call("auth/user/list", {}, { signal })).users.filter((user) => isHost(user, agents) === ofHosts);
  }
  const [adding, setAdding] = useState(false);
  return (
    <>
      <Directory kind="user" list={list} detailTitle="Roles" detail={detail} onAdd={() => setAdding(true)}>
        {ofHosts ? "A host gets its user when it joins." : "Start with a user named root. Give each person their own user, because approvals are counted per user."}
      </Directory>
      {adding && <NewUser onClose={() => setAdding(false)} />}
    </>
  );
}

function NewUser({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState("");
  const [no_password, setNoPassword] = useState(false);
  const password = useNewPassword();
  async function add() {
    await call("auth/user/add", { name, password: no_password ? "" : password.confirmed(), options: { no_password } });
    navigate(href("access", { user: name }));
    toast("The user is added.");
  }
  return (
    <Dialog title="Add a user" action="Add" onSubmit={add} onClose={onClose}>
      <TextField required label="Name" value={name} onChange={setName} />
      {!no_password && password.fields}
      <Checkbox label="Logs in only with a client certificate" checked={no_password} onChange={setNoPassword} />
    </Dialog>
  );
}
