// A variable in the review of a draft.
import type { Variable } from "../../api/variables";
import { visible } from "../../lib/values";
import { isDeletion } from "../../state/draft";
import { mayRead } from "../../state/session";
import { Badge, Button, Masked, Notice, Transition } from "../../ui";
import { variableName } from "../applications/environments";
import { WarningList } from "../key/warnings";
import type { Item } from "./plan";
import type { Edits } from "./use-review";

function remarkOn({ entry, before, after, isUnchanged }: Item): string | undefined {
  if (isUnchanged) return "It has this value already.";
  if (isDeletion(entry)) return "The application then uses its .env file, or its own default.";
  if (after?.secret && before && !before.secret && !before.empty) return "The history keeps the earlier value unencrypted.";
}

export function VariableChange({ item, place, edits }: { item: Item; place: string; edits: Edits }) {
  const { entry, current, before, after, isAllowed, isOutdated, warnings } = item;
  const name = variableName(entry.key);
  // The plain text on one side of a secret may be the secret.
  const isHidden = entry.typed?.isHidden || [before, after].some((each) => each?.secret || each?.isExposed);
  function show({ empty, text = "" }: Partial<Variable>) {
    if (empty) return <em>Empty</em>;
    return isHidden ? <Masked /> : visible(text);
  }
  const next = after ?? entry.typed;
  const keepMine = (
    <Button small onClick={() => edits.replace({ ...entry, baseRevision: current?.mod_revision ?? 0n })}>
      Keep my version
    </Button>
  );
  return (
    <li class="draft-variable">
      <div class="badges">
        <strong class="mono">{name}</strong>
        {after && isHidden && (after.secret ? <Badge tone="good">Encrypted</Badge> : <Badge tone="warn">Not encrypted</Badge>)}
        {!isAllowed && <Badge tone="bad">You may not change it</Badge>}
      </div>
      <div>
        <Transition before={before && show(before)} after={next && show(next)} absent={mayRead(entry.key) ? undefined : "Unknown"} />
        <small>{remarkOn(item)}</small>
      </div>
      <Button small kind="quiet" icon="close" label={`Leave out ${name} in ${place}`} onClick={() => edits.remove([entry])} />
      {isOutdated && (
        <Notice tone="warn" actions={keepMine}>
          Somebody has changed {name} in the meantime. Your value would replace theirs.
        </Notice>
      )}
      <WarningList data={warnings} />
    </li>
  );
}
