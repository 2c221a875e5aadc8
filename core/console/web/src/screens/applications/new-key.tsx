import { useState } from "preact/hooks";
import { call } from "../../api";
import { ask } from "../../api/flags";
import { type Bytes, parseKey, showKey } from "../../lib/bytes";
import { editOf, keepEdit } from "../../state/edits";
import { href, keyHref, navigate } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Dialog, Select, TextField } from "../../ui";
import { textOf } from "../key/text";
import { lastName } from "./environments";

interface NewKeyProps {
  kind: "flag" | "setting";
  /** The environments in which the user may write, and the prefix to use without any. */
  prefixes: Bytes[];
  fallback: Bytes;
  onClose: () => void;
}

/** Asks for a name, and opens the editor. */
export function NewKey({ kind, prefixes, fallback, onClose }: NewKeyProps) {
  const [prefix, setPrefix] = useState(prefixes[0] ?? fallback);
  const [typed, setTyped] = useState("");
  const name = typed.trim();
  async function edit() {
    if (!name) throw new Error("Enter a name.");
    const stray = /(?! )[\p{C}\p{Z}]/u.exec(name)?.[0];
    if (stray)
      throw new Error(
        `The key contains the invisible character U+${stray.codePointAt(0)?.toString(16)}. Type it again.`,
      );
    const key = (prefix + (kind === "flag" ? "flags/" : "") + parseKey(name)) as Bytes;
    if (!mayWrite(key)) throw new Error(`You may not create this ${kind}. Choose another environment or name.`);
    if ((await call("kv/range", { key, count_only: true })).count)
      throw new Error(`This ${kind} already exists. Choose another name.`);
    if (kind === "setting") return navigate(keyHref(key));
    const { definition } = await ask({ name });
    if (!editOf(key)) keepEdit({ ...textOf(definition as Bytes), key, baseRevision: 0n, secret: false });
    navigate(href("flags", { prefix: showKey(prefix), name }));
  }
  return (
    <Dialog title={`New ${kind}`} action="Continue" onSubmit={edit} onClose={onClose}>
      <TextField
        required
        mono
        label="Name"
        hint={`Programs ask for the ${kind} by this name.${kind === "setting" ? " A password belongs in a variable, which can be encrypted." : ""}`}
        value={typed}
        onChange={setTyped}
      />
      {prefixes.some((each) => each !== fallback) && (
        <Select
          label="Environment"
          value={prefix}
          options={prefixes.map((each) => [each, lastName(each)])}
          onChange={setPrefix}
        />
      )}
    </Dialog>
  );
}
