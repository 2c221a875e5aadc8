// Names a key as people know it: by its application, its environment and its title.
import type { ComponentChildren } from "preact";
import type { Environment, ProtectionRule } from "../../api";
import { type BoundSchema, listSchemas } from "../../api/schemas";
import { type Bytes, showKey } from "../../lib/bytes";
import { type Load, useLoad } from "../../state/load";
import { EnvironmentBadge, KeyLink } from "../../ui";
import { isUnderFlags } from "../../lib/flag-folder";
import { titleOf as applicationTitle, environmentOf, environmentPrefix, listDeclared, placeOf, variableKey } from "../applications/environments";
import { titleOf } from "../key/form/fields";
import { Shape } from "../key/form/shape";
import { covering, loadProtection } from "../keys/protection";

export interface Naming {
  declared: Environment[];
  rules: ProtectionRule[];
  schemas: BoundSchema[];
}

let loading: Promise<Naming> | undefined;

/** Callers at the same time share their requests. */
function loadNaming(): Promise<Naming> {
  loading ??= Promise.all([listDeclared(), loadProtection(AbortSignal.timeout(30_000)), listSchemas()])
    .then(([declared, rules, schemas]) => ({ declared, rules, schemas }))
    .finally(() => {
      loading = undefined;
    });
  return loading;
}

export const useNaming = (): Load<Naming> => useLoad(loadNaming, [], { live: (key) => key.endsWith("/env/") });

/** The keys that the store keeps for itself have no kind. */
export function nameOf(key: Bytes, { declared, schemas }: Naming): { title: string; kind?: "Variable" | "Flag" | "Setting" } {
  const environment = environmentOf(key, declared);
  if (environment) return { title: key.slice(variableKey(environment, "").length), kind: "Variable" };
  if (key.endsWith("/env/")) return { title: "Environment" };
  if (key.startsWith("/_cfgstore/")) return { title: titleOf(key) };
  const name = showKey(placeOf(key, declared).name);
  if (isUnderFlags(name)) return { title: name.replace(/^flags\//, ""), kind: "Flag" };
  return { title: [...name.split("/").slice(0, -1), titleOf(key, Shape.ofKey(schemas, key))].join(" › "), kind: "Setting" };
}

/** Names a key or a prefix in a sentence: "DB_HOST in shop/prod", or "shop/prod". Outside all environments, it stays as it is. */
export function labelOf(key: Bytes, declared: Environment[] = []): string {
  const prefix = environmentPrefix(key, declared);
  if (!prefix) return showKey(key);
  const name = showKey(key.slice(prefix.length) as Bytes).replace(/^(env|flags)\/(?=.)/, "");
  return name ? `${name} in ${applicationTitle(prefix)}` : applicationTitle(prefix);
}

/** Shows the application and environment of a key or prefix, or the children if it is in no environment. */
export function Place({ name, naming, children }: { name: Bytes; naming?: Naming; children?: ComponentChildren }) {
  const { application, environment } = placeOf(name, naming?.declared);
  if (!naming || !environment) return children;
  const label = application === "/" ? environment : `${applicationTitle(application)}/${environment}`;
  return <EnvironmentBadge name={label} isProtected={covering(naming.rules, name).length > 0} />;
}

/** The key of a flag or a setting stays visible, because two of them may have the same title. */
export function KeyTitle({ name, children }: { name: Bytes; children?: ComponentChildren }) {
  const naming = useNaming().data;
  const { title, kind } = naming ? nameOf(name, naming) : { title: "", kind: undefined };
  const { environment, name: rest } = placeOf(name, naming?.declared);
  return (
    <span class="row key-title">
      {title} <Place name={name} naming={naming} /> {children}{" "}
      {!(environment && kind === "Variable") && <KeyLink name={name} text={environment && showKey(rest)} />}
    </span>
  );
}
