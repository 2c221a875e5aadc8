import { base64, type World } from "./harness";

/** Proposes as the user `author`, and returns the id. */
export async function propose(
  world: World,
  description: string,
  values: Record<string, string>,
  deleted: string[] = [],
) {
  const entries = Object.entries(values).map(([key, value]) => ({ key: base64(key), value: base64(value) }));
  const request = { description, apply: { entries }, deletions: deleted.map((key) => ({ key: base64(key) })) };
  return (await world.call("changesets/propose", request, { user: "author" })).change_set.id;
}
