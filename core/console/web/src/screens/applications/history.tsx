import { useState } from "preact/hooks";
import type { Environment } from "../../api";
import { readChanges, withValues } from "../../api/history";
import { inspectVariables } from "../../api/variables";
import { showKey } from "../../lib/bytes";
import { showComment } from "../../lib/words";
import { useLoad } from "../../state/load";
import { href } from "../../state/router";
import { mayWrite } from "../../state/session";
import { Button, Dialog, Loaded } from "../../ui";
import { Origin } from "../activity/feed";
import { UndoDialog } from "../activity/undo";
import { knowsPast } from "../activity/undo-plan";
import { variableKey } from "./environments";
import { VariableValue, type Version } from "./variable-value";

const CHANGES_SHOWN = 20;

interface HistoryProps {
  environment: Environment;
  name: string;
  /** Called in place of `onClose` once the dialog of an undo has closed. */
  onUndo: () => void;
  onClose: () => void;
}

export function VariableHistory({ environment, name, onUndo, onClose }: HistoryProps) {
  const key = variableKey(environment, name);
  const [undone, setUndone] = useState<bigint>();
  async function read(signal: AbortSignal) {
    const changes = await readChanges({ key, descending: true, limit: BigInt(CHANGES_SHOWN) }, signal, true);
    const variables = await inspectVariables(changes.map(({ value }) => value));
    return changes.map((change, at) => {
      const value = change.kind === "PUT" ? { stored: change.value, variable: variables[at] } : {};
      const unmask = async () => (await withValues(change)).value;
      return { change, version: { environment, name, unmask, revision: change.revision, ...value } as Version };
    });
  }
  const load = useLoad(read, [key], { live: (changed) => changed === key });
  const place = `${name} in ${environment.name}`;
  if (undone) return <UndoDialog revisions={[undone]} part={{ key, name }} onClose={onUndo} />;
  return (
    <Dialog title={`History of ${place}`} onClose={onClose}>
      <Loaded load={load}>
        {(rows) => (
          <ol class="stack variable-history">
            {rows.map(({ change, version }) => (
              <li key={String(change.revision)} class="field">
                <div class="row">
                  <div class="grow">
                    <strong>
                      {showComment(change.comment) ||
                        (change.kind === "DELETE" ? "Deleted" : change.version === 1n ? "Added" : "Changed")}
                    </strong>{" "}
                    <small>
                      <Origin change={change} />
                    </small>
                  </div>
                  {mayWrite(key) && knowsPast(change) && (
                    <Button small icon="undo" onClick={() => setUndone(change.revision)}>
                      Undo
                    </Button>
                  )}
                </div>
                <VariableValue version={version} />
              </li>
            ))}
            {!rows.length && <li class="muted">The history has no change of this variable.</li>}
          </ol>
        )}
      </Loaded>
      {load.data?.length === CHANGES_SHOWN && <a href={href("activity", { prefix: showKey(key) })}>All changes</a>}
    </Dialog>
  );
}
