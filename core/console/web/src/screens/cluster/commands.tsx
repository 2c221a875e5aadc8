import { useState } from "preact/hooks";
import { type CreatedToken, call } from "../../api";
import { useAction } from "../../state/load";
import { Button, Card, Checkbox, ErrorNotice, Field, Select, showWithZone, TextField } from "../../ui";
import { useDeclared } from "../applications/environments";

/** The token is a secret, so it is created only on a click, and never stored. It is no part of the command, which sudo and the shell would record. */
function Command({ command, create }: { command: string; create: () => Promise<CreatedToken> }) {
  const [created, setCreated] = useState<CreatedToken>();
  const { run, busy, error } = useAction(async () => setCreated(await create()));
  const end = showWithZone((created?.info?.expires ?? 0n) * 1000n);
  return (
    <>
      <div class="row">
        <Button disabled={busy} onClick={run}>
          Create command
        </Button>
      </div>
      <ErrorNotice error={error} />
      {created && (
        <>
          <Field label="Command" hint="It asks for the token.">
            <input class="mono" readOnly value={command} onFocus={(e) => e.currentTarget.select()} />
          </Field>
          <Field label="Token" hint={`Keep it secret. It works once, until ${end}.`}>
            <input class="mono" readOnly value={created.token} onFocus={(e) => e.currentTarget.select()} />
          </Field>
        </>
      )}
    </>
  );
}

const KINDS: [string, string][] = [
  ["host", "Application host"],
  ["member", "Member"],
];

export function JoinCommand() {
  const [kind, setKind] = useState("host");
  const [prefix, setPrefix] = useState("");
  const [ticked, setTicked] = useState<Record<string, boolean>>({});
  const declared = useDeclared() ?? [];
  const environments = declared.map(({ name }) => name).filter((name) => ticked[name]);
  const prefixes = kind === "host" && prefix ? [prefix] : [];
  return (
    <Card title="Add a machine">
      <div class="cluster-filters">
        <Select label="Join as" value={kind} options={KINDS} onChange={setKind} />
        {kind === "host" && <TextField mono label="Prefix" placeholder={environments.length ? "No further keys" : "All keys"} value={prefix} onChange={setPrefix} />}
      </div>
      {declared.length > 0 && (
        <fieldset class="choices">
          <legend>Environments that run on it</legend>
          {declared.map(({ name }) => (
            <Checkbox key={name} label={name} checked={!!ticked[name]} onChange={(isTicked) => setTicked({ ...ticked, [name]: isTicked })} />
          ))}
          <small>Its programs get their secrets, which linking an application needs.{kind === "host" && " They cannot change any variable."}</small>
        </fieldset>
      )}
      <Command key={[kind, prefix, environments].join()} command="sudo cfgctl join" create={() => call("tokens/create", { kind, prefixes, environments })} />
    </Card>
  );
}

export function LoginCommand() {
  return (
    <Card title="Log in with cfgctl">
      <p>Run the command on your own machine to use cfgctl with your permissions. That login expires after a while.</p>
      <Command command="cfgctl login" create={() => call("enrollment/owntoken", {})} />
    </Card>
  );
}
