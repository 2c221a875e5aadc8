import { useRef, useState } from "preact/hooks";
import { call } from "../../api";
import { askDocuments } from "../../api/documents";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, Loaded, TextField, toast } from "../../ui";

export function LinkStep({ name }: { name: string }) {
  // The name comes from the address, and ends up in a command for root.
  const exists = async () => (await call("environments/list", {})).environments.some((each) => each.name === name);
  return (
    <Loaded load={useLoad(exists, [name], { live: false })}>
      {(found) => (found ? <Instructions name={name} /> : <Empty title="This environment does not exist, or you may not see it" />)}
    </Loaded>
  );
}

function Instructions({ name }: { name: string }) {
  const application = name.replace(/\/[^/]*$/, "");
  const [directory, setDirectory] = useState(`/var/www/${application}`);
  const quoted = useLoad((signal) => askDocuments<string>({ shell_path: directory.trim() }, signal), [directory], { live: false });
  return (
    <>
      <Card title="Run this on the application’s server">
        <TextField mono label="The application’s directory" value={directory} onChange={setDirectory} />
        <Command label="Copy the link command" text={quoted.data && `sudo cfgctl env setup ${name} ${quoted.data}`} />
        <ErrorNotice error={quoted.error} />
        <p class="muted">
          It shows its plan, gives the variables to the PHP scripts there, and names the workers to restart. A container sets{" "}
          <code>CFGSTORE_ENVIRONMENT={name}</code> instead, and other programs start with <code>cfgctl env run</code>.
        </p>
      </Card>
      <Card title="Then remove the moved lines from your file">
        <p>Save the recovery key on the store’s server, and move it to your password manager. It restores the secrets of all environments from a backup.</p>
        <Command label="Copy the recovery command" text="sudo cfgctl env recovery-key recovery.key" />
        <Command label="Copy the clean command" text={quoted.data && `sudo cfgctl env clean ${quoted.data}`} />
      </Card>
      <div class="row end">
        {identity.value.root && (
          <a class="button" href={href("start", { application })}>
            Add another environment
          </a>
        )}
        <a class="button primary" href={href("application", { prefix: `/${name}/` })}>
          Open the application
        </a>
      </div>
    </>
  );
}

function Command({ label, text = "" }: { label: string; text?: string }) {
  const shown = useRef<HTMLPreElement>(null);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      toast("Copied");
    } catch {
      // A page without TLS has no clipboard.
      getSelection()?.selectAllChildren(shown.current as Node);
      toast("The command is selected. Press Ctrl-C to copy it.");
    }
  }
  return (
    <div class="start-command value">
      <pre ref={shown}>{text || "…"}</pre>
      <Button small icon="copy" label={label} disabled={!text} onClick={copy}>
        Copy
      </Button>
    </div>
  );
}
