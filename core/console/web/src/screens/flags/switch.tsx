import { useState } from "preact/hooks";
import { call, type KeyValue } from "../../api";
import { type Answer, ask, sentText } from "../../api/flags";
import { toStored } from "../../api/keyring";
import { hasMasked } from "../../api/secrets";
import { type Bytes, showKey, toBytes } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
import { addToDraft, type DraftEntry, removeFromDraft } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Badge, Button, ErrorNotice, Switch } from "../../ui";
import { loadRules } from "../key/subject";
import { KillDialog } from "./kill-dialog";
import { mayKill, useKillSwitch } from "./kill-switch";

export type StoredFlag = Answer & { stored: KeyValue };

/** A flag that is off reaches nobody, whatever its rule says. */
export const audienceOf = ({ enabled, audience }: Answer): string => (enabled && audience ? visible(audience) : "");

/** A table has the flag without its secrets. If the key has changed since, the write fails on its revision. */
async function wholeValue({ key, value }: KeyValue): Promise<Bytes> {
  if (!hasMasked(value)) return value;
  const [stored] = (await call("kv/range", { key })).kvs;
  if (!stored) throw new Error("This flag no longer exists.");
  return stored.value;
}

/** Turns a flag on or off in the draft. Only a kill switch acts at once. */
export function FlagSwitch({ name, flag, drafted }: { name: string; flag: StoredFlag; drafted?: DraftEntry }) {
  const { stored } = flag;
  const { key } = stored;
  const describe = async (signal: AbortSignal) => drafted?.value && ask({ name, definition: sentText(drafted.value) }, signal);
  const shown = useLoad(describe, [drafted], { live: false }).data || flag;
  const { definition, enabled, problem } = shown;
  const [isAsking, setAsking] = useState(false);
  const killSwitch = useKillSwitch(key);
  const isLive = enabled && flag.enabled;

  const toggle = useAction(async (offersKill: boolean) => {
    // Whoever was offered the kill switch gets the server's reason if it has gone since.
    const kills = !!(offersKill && isLive && (killSwitch || (await mayKill(key))));
    setAsking(kills);
    if (kills) return;
    const base = drafted ? drafted.base : await wholeValue(stored);
    const [next, { secret }] = await Promise.all([
      ask({ name, definition: sentText(drafted?.value ?? base ?? stored.value), enabled: !enabled }),
      loadRules(key, AbortSignal.timeout(30_000)),
    ]);
    if (next.definition && toBytes(next.definition) === base) return removeFromDraft(key);
    // As in cfgctl, a mistake must not stand in the way of turning the flag off.
    if (!next.definition || (next.enabled && next.problem)) throw new Error("Fix this flag before you turn it on.");
    const value = await toStored(key, toBytes(next.definition), secret);
    addToDraft({ key, base, baseRevision: stored.mod_revision, ...drafted, value });
  });

  if (isSealed(drafted?.value ?? stored.value)) return <Badge tone="info">Encrypted</Badge>;
  const isAllowed = mayWrite(key) || (isLive && killSwitch);
  const toDraft = isLive && mayWrite(key) && <Button onClick={() => toggle.run(false)}>Add to draft</Button>;
  return (
    <>
      {definition ? (
        <Switch
          checked={!!enabled}
          aria-label={showKey(key)}
          disabled={!isAllowed}
          title={isAllowed ? undefined : "You may not change this flag."}
          onChange={() => toggle.run(true)}
        />
      ) : (
        <Badge tone="bad">Invalid</Badge>
      )}{" "}
      {[audienceOf(shown), visible(problem ?? "")].filter(Boolean).join("; ")}
      {!flag.enabled && killSwitch?.isInRelease && (
        <p class="flag-canary">
          <Button small kind="danger" label={`Turn off in the canary: ${showKey(key)}`} onClick={() => setAsking(true)}>
            Turn off in the canary
          </Button>
        </p>
      )}
      <ErrorNotice error={toggle.error} />
      {isAsking && <KillDialog flagKey={key} name={name} extra={toDraft} onClose={() => setAsking(false)} />}
    </>
  );
}
