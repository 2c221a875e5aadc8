import { useState } from "preact/hooks";
import { TextField } from "../../ui";

/** The two fields for a new password, which stays in memory. `confirmed` returns it, or fails if they differ. */
export function useNewPassword() {
  const [password, setPassword] = useState("");
  const [repeated, setRepeated] = useState("");
  const input = { type: "password", autocomplete: "new-password", required: true } as const;
  const fields = (
    <>
      <TextField {...input} label="New password" hint="At most 72 bytes." value={password} onChange={setPassword} />
      <TextField {...input} label="Repeat the password" value={repeated} onChange={setRepeated} />
    </>
  );
  function confirmed(): string {
    if (password !== repeated) throw new Error("The two passwords differ. Type them again.");
    return password;
  }
  return { fields, confirmed };
}
