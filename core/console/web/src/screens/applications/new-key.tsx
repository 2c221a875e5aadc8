// Adds a new flag or setting to the draft of several environments.
import { useState } from "preact/hooks";
import { ask } from "../../api/flags";
import { toStored } from "../../api/keyring";
import { type Bytes, parseKey, toBytes } from "../../lib/bytes";
import { compact, isJson } from "../../lib/values";
import { addToDraft, type DraftEntry, draftByKey } from "../../state/draft";
import { info, mayWrite } from "../../state/session";
import { Dialog, TextField } from "../../ui";
import { FirstValue } from "../key/form/first-value";
import { loadRules } from "../key/subject";
import { EnvironmentChoices, requireChoice, useChoices } from "./choices";
import type { Contents } from "./contents";
import { lastName } from "./environments";

interface NewKeyProps {
  kind: "flag" | "setting";
  contents: Contents;
  /** The prefixes of the environments in which the user may write. */
  writable: Bytes[];
  onAdded: (path: string) => void;
  onClose: () => void;
}

const HINTS = {
  flag: "Programs ask for the flag by this name. It starts off, and you turn it on in the table.",
  setting: "Programs ask for the setting by this name. A password belongs in a variable, which can be encrypted.",
};

async function newEntry(key: Bytes, value: Bytes): Promise<DraftEntry> {
  const { secret } = await loadRules(key);
  if (secret && !info.value?.keyring) throw new Error("This key takes only encrypted values. Run cfgctl ui with a --keyring that covers it.");
  return { key, value: await toStored(key, value, secret), baseRevision: 0n };
}

export function NewKey({ kind, contents, writable, onAdded, onClose }: NewKeyProps) {
  // A flag that is off changes nothing, and one that an environment lacks is easily forgotten there.
  const choices = useChoices(writable, kind === "flag" ? writable : []);
  const [typedName, setName] = useState("");
  const [text, setText] = useState("");

  async function firstValue(name: string): Promise<Bytes> {
    if (kind === "setting") {
      if (!isJson(text)) throw new Error(text ? "The value is not valid JSON. Correct it." : "Enter a value.");
      return toBytes(compact(text));
    }
    const { definition, problem } = await ask({ name, enabled: false });
    if (!definition) throw new Error(problem ?? "Choose another name.");
    return toBytes(definition);
  }

  async function add() {
    const name = typedName.trim();
    if (!name) throw new Error("Enter a name.");
    const stray = /(?! )[\p{C}\p{Z}]/u.exec(name)?.[0];
    if (stray) throw new Error(`The name contains the invisible character U+${stray.codePointAt(0)?.toString(16)}. Type it again.`);

    const path = (kind === "flag" ? "flags/" : "") + parseKey(name);
    if (path.startsWith("env/")) throw new Error("This name is that of a variable. Add it as one.");
    const chosen = requireChoice(choices);
    for (const prefix of chosen) {
      const key = (prefix + path) as Bytes;
      if (!mayWrite(key)) throw new Error(`You may not create this ${kind} in ${lastName(prefix)}. Choose another environment or name.`);
      if (contents.entries.has(key) || draftByKey.peek().has(key)) throw new Error(`${name} already exists in ${lastName(prefix)}. Change it in the table.`);
    }

    const value = await firstValue(name);
    addToDraft(...(await Promise.all(chosen.map((prefix) => newEntry((prefix + path) as Bytes, value)))));
    onAdded(path);
  }

  return (
    <Dialog title={`New ${kind}`} action="Add to draft" onSubmit={add} onClose={onClose}>
      <TextField required mono label="Name" hint={HINTS[kind]} value={typedName} onChange={setName} />
      {kind === "setting" && <FirstValue text={text} problems={[]} onChange={setText} />}
      {contents.environments.length > 0 && <EnvironmentChoices {...choices} />}
    </Dialog>
  );
}
