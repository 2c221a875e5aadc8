import { useState } from "preact/hooks";
import type { Environment } from "../../api";
import { readVariables, revealVariable, type Variable } from "../../api/variables";
import type { Bytes } from "../../lib/bytes";
import { visible } from "../../lib/values";
import { useAction } from "../../state/load";
import { Badge, Button, ErrorNotice, Masked } from "../../ui";

const EXCERPT_LENGTH = 200;

/** A value that a variable has, or had. */
export interface Version {
  environment: Environment;
  name: string;
  /** Undefined if the variable does not exist. */
  stored?: Bytes;
  variable?: Variable | null;
  revision?: bigint;
  /** Reads `stored` again, without the mask. */
  unmask?: () => Promise<Bytes>;
}

/** Fetches the text of a secret, whether it is encrypted or only masked. */
export async function reveal({ environment, name, stored, variable, unmask }: Version): Promise<Variable> {
  if (stored && variable?.secret) return revealVariable(environment.name, name, stored);
  const [found] = variable?.isExposed ? await readVariables(unmask ? [await unmask()] : []) : [variable];
  if (!found) throw new Error(`${name} cannot be read.`);
  return found;
}

export function Excerpt({ variable }: Pick<Version, "variable">) {
  if (!variable) return <span class="muted">Not available</span>;
  if (variable.empty)
    return variable.secret ? <Badge tone="warn">Empty secret</Badge> : <span class="muted">Empty</span>;
  if (variable.secret) return <Masked />;
  const { text = "" } = variable;
  return (
    <span class="mono matrix-text">
      {visible(text.slice(0, EXCERPT_LENGTH)) + (text.length > EXCERPT_LENGTH ? "…" : "")}
    </span>
  );
}

/** Shows a whole value. A secret is fetched only on request, and is gone with this component. */
export function VariableValue({ version }: { version: Version }) {
  const { stored, variable } = version;
  function content() {
    if (stored === undefined) return <span class="muted">Not set</span>;
    if (!variable || variable.empty) return <Excerpt variable={variable} />;
    return variable.secret || variable.isExposed ? (
      <Secret key={`${stored} ${version.revision}`} {...version} />
    ) : (
      <pre>{visible(variable.text ?? "")}</pre>
    );
  }
  return <div class="row variable-value">{content()}</div>;
}

function Secret(version: Version) {
  const { environment, variable } = version;
  const [text, setText] = useState<string>();
  const [isCopied, setCopied] = useState(false);
  const read = async () => (await reveal(version)).text ?? "";
  const toggle = useAction(async () => setText(text === undefined ? await read() : undefined));
  const copy = useAction(async () => {
    if (!navigator.clipboard)
      throw new Error("The browser allows copying only over HTTPS. Reveal the secret, and select it.");
    await navigator.clipboard.writeText(text ?? (await read()));
    setCopied(true);
  });
  return (
    <>
      <div class="grow">{text === undefined ? <Masked /> : <pre>{visible(text)}</pre>}</div>
      {environment.may_reveal || !variable?.secret ? (
        <>
          <Button small icon="eye" onClick={toggle.run}>
            {text === undefined ? "Reveal" : "Hide"}
          </Button>
          <Button small icon={isCopied ? "check" : "copy"} onClick={copy.run}>
            {isCopied ? "Copied" : "Copy"}
          </Button>
        </>
      ) : (
        <small>You may not reveal this secret.</small>
      )}
      <ErrorNotice error={toggle.error ?? copy.error} />
    </>
  );
}
