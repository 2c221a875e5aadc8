import { useState } from "preact/hooks";
import { call } from "../../api";
import { roleLabel } from "../../lib/format";
import { href, navigate } from "../../state/router";
import { Checkbox, Dialog, TextField, toast } from "../../ui";
import { Directory } from "./directory";
import { useNewPassword } from "./password";

const list = async (signal: AbortSignal) => (await call("auth/user/list", {}, { signal })).users;

async function detail(name: string, signal: AbortSignal) {
  const { roles } = await call("auth/user/get", { name }, { signal });
  return roles.map(roleLabel).join(", ");
}

export function Users() {
  const [adding, setAdding] = useState(false);
  return (
    <>
      <Directory kind="user" list={list} detailTitle="Roles" detail={detail} onAdd={() => setAdding(true)}>
        Start with a user named root. Give each person their own user, because approvals are counted per user.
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
