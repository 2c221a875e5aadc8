import { useState } from "preact/hooks";
import type { KeyValue } from "../../api";
import { checkWrites, type Warning } from "../../api/check";
import { type Answer, ask } from "../../api/flags";
import { toStored } from "../../api/keyring";
import { showKey, toBytes } from "../../lib/bytes";
import { isSealed, visible } from "../../lib/values";
import { type DraftEntry, propose } from "../../state/draft";
import { useAction } from "../../state/load";
import { href, navigate } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Badge, CommentField, Dialog, Diff, ErrorNotice, toast } from "../../ui";
import { loadRules, write } from "../key/subject";
import { WarningList } from "../key/warnings";

const CHECK_PATIENCE_MS = 3000;

export type StoredFlag = Answer & { stored: KeyValue };

export const audienceOf = ({ enabled, audience }: Answer): string =>
  audience ? visible(enabled ? audience : `(when on, ${audience})`) : "";

/** Turns a flag on or off with one action. It asks first if the key is protected, or there is a warning. */
export function FlagSwitch({ name, flag }: { name: string; flag: StoredFlag }) {
  // The user's own write shows at once, so that a second click has it as its base.
  const [written, setWritten] = useState(flag);
  const shown = written.stored.mod_revision > flag.stored.mod_revision ? written : flag;
  const { stored, definition, enabled, problem } = shown;
  const { key } = stored;
  const [question, setQuestion] = useState<Question>();

  const toggle = useAction(async () => {
    const [next, { rules, secret }] = await Promise.all([
      ask({ name, definition, enabled: !enabled }),
      loadRules(key, AbortSignal.timeout(30_000)),
    ]);
    // As in cfgctl, a mistake must not stand in the way of turning the flag off.
    if (!next.definition || (next.enabled && next.problem)) throw new Error("Fix this flag before you turn it on.");
    const value = await toStored(key, toBytes(next.definition), secret);
    const entry = { key, value, base: stored.value, baseRevision: stored.mod_revision };
    const verb = next.enabled ? "Turn on" : "Turn off";
    async function submit(comment: string) {
      if (rules.length) return navigate(href("changes", { id: await propose([entry], comment) }));
      const result = await write(entry, !!stored.lease, comment);
      if (result.stored) setWritten({ ...next, stored: result.stored });
      toast(`${name} is ${next.enabled ? `on ${audienceOf(next)}` : "off"}.`);
    }
    // Neither a failed check nor an old mistake may keep anybody from turning a flag off.
    const all = await checkWrites([{ key, value, expires: !rules.length }], false, CHECK_PATIENCE_MS).catch(() => []);
    const warnings = all.filter(({ kind }) => kind !== "invalid_flag");
    if (rules.length || warnings.length) setQuestion({ entry, verb, warnings, submit, isProposal: rules.length > 0 });
    else await submit("");
  });

  if (isSealed(stored.value)) return <Badge tone="info">Encrypted</Badge>;
  return (
    <>
      {definition ? (
        <button
          type="button"
          role="switch"
          class="switch"
          aria-checked={!!enabled}
          aria-label={showKey(key)}
          disabled={!mayWrite(key)}
          title={mayWrite(key) ? undefined : "You may not change this flag."}
          onClick={toggle.run}
        >
          <span aria-hidden="true">{enabled ? "On" : "Off"}</span>
        </button>
      ) : (
        <Badge tone="bad">Invalid</Badge>
      )}{" "}
      {[audienceOf(shown), visible(problem ?? "")].filter(Boolean).join("; ")}
      <ErrorNotice error={toggle.error} />
      {question && <Confirmation {...question} name={name} onClose={() => setQuestion(undefined)} />}
    </>
  );
}

interface Question {
  entry: DraftEntry;
  verb: string;
  warnings: Warning[];
  isProposal: boolean;
  submit: (comment: string) => Promise<void>;
}

function Confirmation({ entry, verb, warnings, isProposal, submit, name, onClose }: Question & { name: string; onClose: () => void }) {
  const [description, setDescription] = useState(`${verb} ${name}`);
  return (
    <Dialog title={`${verb} ${name}?`} action={isProposal ? "Propose" : verb} onSubmit={() => submit(description)} onClose={onClose}>
      {isProposal && <p>{showKey(entry.key)} is protected. The flag changes only when your proposal is published.</p>}
      <WarningList data={warnings} />
      <CommentField proposal={isProposal} value={description} onChange={setDescription} />
      <Diff name={entry.key} before={entry.base} after={entry.value} />
    </Dialog>
  );
}
