import { useRef, useState } from "preact/hooks";
import type { Environment } from "../../api";
import { askDocuments } from "../../api/documents";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, Loaded, TextField, toast } from "../../ui";
import { listDeclared, prefixOf } from "../applications/environments";
import { ArrivalInEnvironment } from "../arrival";

export function LinkStep({ name }: { name: string }) {
  // The name comes from the address, and ends up in a command for root.
  const find = async () => (await listDeclared()).find((each) => each.name === name) ?? null;
  return (
    <Loaded load={useLoad(find, [name], { live: false })}>
      {(found) => (found ? <Instructions environment={found} /> : <Empty title="This environment does not exist, or you may not see it" />)}
    </Loaded>
  );
}

/** Two environments often share a server, and a second link of one directory would replace the first. */
const usualDirectory = (name: string) => `/var/www/${name.replace(/\/prod$/, "").replaceAll("/", "-")}`;

function Instructions({ environment }: { environment: Environment }) {
  const { name } = environment;
  const application = name.replace(/\/[^/]*$/, "");
  const [directory, setDirectory] = useState(usualDirectory(name));
  const quoted = useLoad((signal) => askDocuments<string>({ shell_path: directory.trim() }, signal), [directory], { live: false });
  return (
    <>
      <Card title="Run this on the application’s server" actions={<div role="status"><ArrivalInEnvironment prefix={prefixOf(environment)} declared={[environment]} /></div>}>
        <TextField mono label="The application’s directory" hint="Each environment needs its own." value={directory} onChange={setDirectory} />
        <Command label="Copy the link command" text={quoted.data && `sudo cfgctl env setup ${name} ${quoted.data}`} />
        <ErrorNotice error={quoted.error} />
        <p class="muted">
          It shows its plan, gives the variables to the PHP scripts there, and names the workers to restart. A container sets{" "}
          <code>CFGSTORE_ENVIRONMENT={name}</code> instead, and other programs start with <code>cfgctl env run</code>.
        </p>
      </Card>
      <Card title="Then remove the moved lines from your file">
        <p>First save the recovery key on the store’s server, and move it to your password manager. It restores the secrets of all environments from a backup.</p>
        <Command label="Copy the recovery command" text="sudo cfgctl env recovery-key recovery.key" />
        <p>Then copy a backup to another machine, and confirm that.</p>
        <Command label="Copy the backup command" text={`backup=$(sudo cfgctl backup create) && sudo cat "$backup" | ssh other-host 'umask 077; cat >backup.tar.gz' && sudo cfgctl backup confirm-copy "$backup"`} />
        <p>Once the application works with the link, run this on its server.</p>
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
