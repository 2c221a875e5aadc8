import { find, parseJson } from "../key/form/json";

/** A flag's own description is in flagd's `metadata`. Some files have it at the top level. */
export function descriptionOf(definition: string): string {
  const root = parseJson(definition);
  return (find(root, "/metadata/description") ?? find(root, "/description"))?.text ?? "";
}
