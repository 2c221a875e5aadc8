import { type ApplyResponse, type Change, call } from "../../api";
import { unsealing } from "../../api/documents";
import { type Bytes, prefixRange, type Range } from "../../lib/bytes";
import { checkedComment } from "../../ui";
import { covering, loadProtection } from "./protection";

export interface Plan {
  request: Range & { revision: bigint };
  preview: ApplyResponse;
  /** A protected key would change. */
  proposal: boolean;
  /** The keys whose sealed value would become plain text. The console refuses such a plan. */
  unsealed: Bytes[];
}

export const versionsOf = (change: Change): Record<"before" | "after", Bytes | undefined> => ({
  before: change.has_previous_value ? change.previous_value : undefined,
  after: change.kind === "PUT" ? change.value : undefined,
});

export async function planRollback(prefix: Bytes, revision: bigint, signal: AbortSignal): Promise<Plan> {
  const request = { ...prefixRange(prefix), revision };
  const preview = await call("history/rollback", { ...request, dry_run: true }, { signal });
  if (preview.unlisted) throw new Error("This undo is too large for a preview. Use cfgctl rollback.");
  const rules = await loadProtection(signal);
  const versions = preview.changes.map((change) => ({ key: change.key, ...versionsOf(change) }));
  return {
    request,
    preview,
    proposal: preview.changes.some(({ key }) => covering(rules, key).length),
    unsealed: (await unsealing(versions, signal)).map(({ key }) => key),
  };
}

const guarded = ({ request, preview }: Plan) => ({ ...request, if_unchanged_since: preview.header?.revision });
const outline = ({ changes }: ApplyResponse) => changes.map((each) => [btoa(each.key), each.previous_revision]).join();

async function checkUnchanged({ request, preview }: Plan): Promise<void> {
  if (outline(await call("history/rollback", { ...request, dry_run: true })) === outline(preview)) return;
  throw new Error(
    "The keys have changed since the preview, so nothing was written. Cancel, and check the new preview.",
  );
}

/** Returns the new revision. The condition does not notice a deletion, so the plan is also compared here. */
export async function rollBack(plan: Plan, comment: string): Promise<bigint | undefined> {
  await checkUnchanged(plan);
  const result = await call("history/rollback", guarded(plan), { comment: checkedComment(comment) });
  const revision = result.header?.revision;
  if (outline(result) === outline(plan.preview)) return revision;
  throw new Error(`This also undid a change of the same moment. Check revision ${revision} in Activity.`);
}

/** Returns the id of the change set. */
export async function proposeRollback(plan: Plan, description: string): Promise<bigint | undefined> {
  await checkUnchanged(plan);
  return (await call("changesets/propose", { description, rollback: guarded(plan) })).change_set?.id;
}
