import type { ComponentChildren } from "preact";
import { areRelated, checkWrites, MAX_WRITES, type Warning, type Write } from "../../api/check";
import { type Bytes, EMPTY } from "../../lib/bytes";
import { visible } from "../../lib/values";
import { inOwnWords } from "../../lib/words";
import { type Load, useLoad } from "../../state/load";
import { Loading, Notice } from "../../ui";

export function WarningList({ data = [], error }: Load<Warning[]>) {
  return (
    <>
      {data.map(({ cause, hint, verdict }) => (
        <Notice key={cause} tone={verdict === "refuse" ? "bad" : "warn"}>
          Warning: {inOwnWords(hint ? `${cause}; ${hint}` : cause).split("\n").map(visible).join("\n")}
        </Notice>
      ))}
      {!!error && <Notice tone="warn">This change could not be checked for mistakes.</Notice>}
    </>
  );
}

interface WriteWarningsProps {
  write: Write;
  /** The values that keys get at the same time. Undefined means a deletion. */
  together?: Map<Bytes, Bytes | undefined>;
  /** The server reports the schedules of both itself. */
  purpose?: "review" | "revert";
  /** They wait for the warnings, so that nobody approves what they show without those. */
  children?: ComponentChildren;
}

export function WriteWarnings({ write, together, purpose, children }: WriteWarningsProps) {
  const live = (key: Bytes) => areRelated(key, write.key);
  const others = [...(together ?? [])].filter(([key]) => key !== write.key && live(key)).slice(0, MAX_WRITES - 1);
  async function read() {
    const warnings = await checkWrites([{ ...write, isUndo: purpose === "revert" }, ...others.map(([key, value]) => ({ key, value }))], !!purpose);
    // A reviewer need not have the keyring.
    return warnings.filter(({ key, kind }) => key === write.key && !(purpose === "review" && kind === "unverified_secret"));
  }
  const load = useLoad(read, [write.key, write.value, others.length], { live });
  if (!load.data && !load.error) return <Loading />;
  return (
    <>
      <WarningList {...load} />
      {children}
    </>
  );
}

/** Says what any edit of a key would meet, such as a scheduled change. */
export function StandingWarnings({ name, value }: { name: Bytes; value?: Bytes }) {
  const load = useLoad(() => checkWrites([{ key: name, value: value ?? EMPTY, expires: true }]), [name, value], { live: (key) => areRelated(key, name) });
  const standing = load.data?.filter(({ kind }) => kind !== "plaintext_secret" && kind !== "values_over_time");
  // Nothing is being written yet, so nothing is refused.
  return <WarningList data={standing?.map((warning) => ({ ...warning, verdict: undefined }))} />;
}
