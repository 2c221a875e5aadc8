// A flag's description is in flagd's `metadata`. Some files have it at the top level, where it then stays.
import { append, find, type Json, parseJson, remove, replace } from "../key/form/json";

const holderIn = (root: Json | undefined) =>
  find(root, "/description") && !find(root, "/metadata/description") ? root : find(root, "/metadata");

export const descriptionOf = (definition = ""): string =>
  find(holderIn(parseJson(definition)), "/description")?.text ?? "";

export function withDescription(definition: string, description: string): string {
  const root = parseJson(definition);
  if (root?.type !== "object" || description === descriptionOf(definition)) return definition;
  const [holder, raw] = [holderIn(root), JSON.stringify(description)];
  const old = find(holder, "/description");
  if (!holder) return append(definition, root, "metadata", `{"description":${raw}}`);
  if (!old) return holder.type === "object" ? append(definition, holder, "description", raw) : definition;
  if (description) return replace(definition, old, raw);
  return holder.parts.size > 1 ? remove(definition, holder, old) : remove(definition, root, holder);
}
