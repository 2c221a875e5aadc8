import { useState } from "preact/hooks";
import { call } from "../../api";
import { identity, logInWithPassword } from "../../state/session";
import { Button, Dialog, TextField, toast } from "../../ui";
import { ScheduledStarts } from "./scheduled-starts";

/** The two fields for a new password, which stays in memory. `confirmed` returns it, or fails if they differ. */
export function useNewPassword() {
  const [password, setPassword] = useState("");
  const [repeated, setRepeated] = useState("");
  const input = { type: "password", autocomplete: "new-password", required: true } as const;
  const fields = (
    <>
      <TextField {...input} label="New password" hint="Use 8 or more characters." value={password} onChange={setPassword} />
      <TextField {...input} label="Repeat the password" value={repeated} onChange={setRepeated} />
    </>
  );
  function confirmed(): string {
    if (password !== repeated) throw new Error("The two passwords differ. Type them again.");
    return password;
  }
  return { fields, confirmed };
}

export function ChangeOwnPassword() {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button onClick={() => setOpen(true)}>Change your password</Button>
      {open && <OwnPasswordDialog onClose={() => setOpen(false)} />}
    </>
  );
}

function OwnPasswordDialog({ onClose }: { onClose: () => void }) {
  const [old_password, setOld] = useState("");
  const password = useNewPassword();
  async function change() {
    const new_password = password.confirmed();
    await call("access/changepassword", { old_password, new_password });
    // The change has ended this session too. If this login fails, the page asks for one.
    await logInWithPassword(identity.value.user, new_password).catch(() => {});
    toast("Your password is changed, and your other sessions have ended.");
  }
  const input = { type: "password", autocomplete: "current-password", required: true } as const;
  return (
    <Dialog title="Change your password" action="Change" onSubmit={change} onClose={onClose}>
      <TextField {...input} label="Current password" value={old_password} onChange={setOld} />
      {password.fields}
      <ScheduledStarts user={identity.value.user} />
    </Dialog>
  );
}
