import { useRef, useState } from "preact/hooks";
import { call, type KeyValue } from "../../api";
import { type Answer, ask, sentText } from "../../api/flags";
import { hasMasked } from "../../api/secrets";
import { type Bytes, EMPTY, showKey, toBytes } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
import { addToDraft, type DraftEntry, removeFromDraft, whileEditing, withValue } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { mayWrite } from "../../state/session";
import { Badge, Button, ErrorNotice, Switch } from "../../ui";
import { KillDialog } from "./kill-dialog";
import { mayKill, useKillSwitch } from "./kill-switch";

export type StoredFlag = Answer & { stored: KeyValue };

/** A flag that is off reaches nobody, whatever its rule says. */
export function audienceOf({ enabled, audience, gives_default }: Answer): string {
  if (gives_default) return "callers get their default";
  return enabled && audience ? visible(audience) : "";
}

/** A table has the flag without its secrets. If the key has changed since, the write fails on its revision. */
async function wholeValue({ key, value }: KeyValue): Promise<Bytes> {
  if (!hasMasked(value)) return value;
  const [stored] = (await call("kv/range", { key })).kvs;
  if (!stored) throw new Error("This flag no longer exists.");
  return stored.value;
}

interface SwitchProps {
  name: string;
  flagKey: Bytes;
  /** Undefined if only the draft has the flag. */
  flag?: StoredFlag;
  drafted?: DraftEntry;
}

/** Turns a flag on or off in the draft. Only a kill switch acts at once. */
export function FlagSwitch({ name, flagKey: key, flag, drafted }: SwitchProps) {
  const describe = async (signal: AbortSignal) => drafted?.value && ask({ name, definition: sentText(drafted.value) }, signal);
  // The last answer stays until the next one, so that the switch keeps its focus.
  const last = useRef<Answer | undefined>(undefined);
  const described = useLoad(describe, [drafted?.value], { live: false }).data;
  last.current = drafted ? described || last.current : flag;
  const shown = last.current ?? {};
  const { definition, enabled, problem } = shown;
  const [isAsking, setAsking] = useState(false);
  const killSwitch = useKillSwitch(key);
  const isLive = enabled && flag?.enabled;

  async function turn(offersKill: boolean) {
    // Whoever was offered the kill switch gets the server's reason if it has gone since.
    const kills = !!(offersKill && isLive && (killSwitch || (await mayKill(key))));
    setAsking(kills);
    if (kills) return;

    const entry = drafted ?? { key, base: flag && (await wholeValue(flag.stored)), baseRevision: flag?.stored.mod_revision ?? 0n };
    const next = await ask({ name, definition: sentText(entry.value ?? entry.base ?? EMPTY), enabled: !enabled });
    if (next.definition && toBytes(next.definition) === entry.base) return removeFromDraft(key);
    // As in cfgctl, a mistake must not stand in the way of turning the flag off.
    if (!next.definition || (next.enabled && next.problem)) throw new Error("Fix this flag before you turn it on.");
    addToDraft(withValue(entry, toBytes(next.definition)));
  }
  const toggle = useAction((offersKill: boolean) => whileEditing(turn(offersKill)));

  if (drafted?.secret || isSealed(drafted?.value ?? flag?.stored.value)) return <Badge tone="info">Encrypted</Badge>;
  if (!last.current) return <span class="muted">Loading…</span>;
  const isAllowed = mayWrite(key) || (isLive && killSwitch);
  const toDraft = isLive && mayWrite(key) && <Button onClick={() => toggle.run(false)}>Add to draft</Button>;
  return (
    <>
      {definition && !drafted?.problem ? (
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
      {!flag?.enabled && killSwitch?.isInRelease && (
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
