import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { call } from "../../api";
import { ask, sentText } from "../../api/flags";
import type { Bytes } from "../../lib/bytes";
import { inOwnWords } from "../../lib/words";
import { Dialog, TextField } from "../../ui";
import { titleOf } from "../applications/environments";
import { outcomes } from "../draft/use-review";

interface KillProps {
  flagKey: Bytes;
  name: string;
  extra?: ComponentChildren;
  onClose: () => void;
}

/** Says what callers get after a kill switch, unless that is false. */
async function remarksOn(key: Bytes, name: string): Promise<string[]> {
  const [stored] = (await call("kv/range", { key })).kvs;
  const flag = stored && (await ask({ name, definition: sentText(stored.value) }));
  if (!flag?.gives_default) return [];
  const remark = "Callers get the default in their code.";
  return flag.is_boolean ? [remark, "To make the flag false, upgrade the members, and run cfgctl flag kill."] : [remark];
}

/** It takes two people to reverse a stray tap on a kill switch, so this asks first. */
export function KillDialog({ flagKey, name, extra, onClose }: KillProps) {
  const [reason, setReason] = useState("");
  const prefix = flagKey.replace(/(^|\/)flags\/.*/s, "$1") as Bytes;
  async function kill() {
    const { header, change_set, effects } = await call("changesets/killflag", { key: flagKey, reason: reason.trim() });
    // The kill switch has worked, whatever happens to this read.
    const remarks = await remarksOn(flagKey, name).catch(() => []);
    const summary = [`${name} is ${change_set ? "off" : "already off"}.`, ...remarks, ...effects.map(inOwnWords)].join(" ");
    outcomes.value = [{ prefix, keys: [flagKey], revision: header?.revision, killed: summary }];
  }
  return (
    <Dialog danger title={`Turn off ${name} in ${titleOf(prefix)}?`} action="Turn off now" extra={extra} onSubmit={kill} onClose={onClose}>
      <p>The kill switch turns it off at once, without a review. Turning it on again needs a proposal.</p>
      <TextField label="Reason" placeholder="Optional" value={reason} onChange={setReason} />
    </Dialog>
  );
}
