// `cfgctl env copy` and `cfgctl env delete`.
import { useState } from "preact/hooks";
import { call, type Environment, type Init, type VariableWrite } from "../../api";
import { readVariables } from "../../api/variables";
import { prefixRange } from "../../lib/bytes";
import { useLoad } from "../../state/load";
import { Dialog, Loaded, Notice, TextField, toast } from "../../ui";
import { listDeclared, variableKey, variableName } from "../applications/environments";
import { loadHosts } from "../arrival/hosts";

async function copy(source: Environment, environment: string): Promise<void> {
  if ((await listDeclared()).some(({ name }) => name === environment)) throw new Error(`${environment} exists already. Choose another name.`);
  const { kvs } = await call("kv/range", prefixRange(variableKey(source, "")));
  const stored = kvs.filter(({ key }) => variableName(key));
  const described = await readVariables(stored.map(({ value }) => value));
  const variables = stored.map(({ key }, at): Init<VariableWrite> => {
    const { template = "", secret } = described[at] ?? {};
    return { name: variableName(key), template, secrecy: secret ? "SECRET" : "PLAIN" };
  });
  if (!variables.length) await call("environments/declare", { environment });
  else await call("environments/write", { environment, variables, create: true, copy_of: source.name }, { comment: `Copy of ${source.name}` });
  toast(`${environment} is created.`);
}

export function CopyEnvironment({ application, source, onClose }: { application: string; source: Environment; onClose: () => void }) {
  const [name, setName] = useState("");
  return (
    <Dialog title={`Copy ${source.name}`} action="Copy" onSubmit={() => copy(source, `${application}/${name.trim()}`)} onClose={onClose}>
      <TextField required pattern="[^\/\s]+" label="Name of the new environment" hint="One word, such as staging" value={name} onChange={setName} />
      <p>It gets the same variables, but the encrypted ones start empty. Flags and settings follow when you promote them.</p>
      <Notice tone="warn">The copy names the same databases, caches and queues. Change those before you link it.</Notice>
    </Dialog>
  );
}

export function DeleteEnvironment({ environment: { name }, onClose }: { environment: Environment; onClose: () => void }) {
  const [typed, setTyped] = useState("");
  const linked = useLoad((signal) => loadHosts({ environment: name }, signal), [], { live: false });
  async function remove() {
    await call("environments/delete", { environment: name });
    toast(`${name} is deleted.`);
  }
  return (
    <Dialog danger title={`Delete ${name}?`} action="Delete" disabled={typed.trim() !== name} onSubmit={remove} onClose={onClose}>
      <p>This deletes all its variables. Its flags, its settings and its history stay.</p>
      <Loaded load={linked}>
        {(found) =>
          !!found?.hosts.length && (
            <Notice tone="bad">It is still linked on {found.hosts.map((host) => host.name).join(", ")}. The sites there would lose their variables.</Notice>
          )
        }
      </Loaded>
      <TextField label={`Type ${name} to confirm`} value={typed} onChange={setTyped} />
    </Dialog>
  );
}
