import type { Range } from "../../lib/bytes";
import { roleLabel } from "../../lib/format";
import { href } from "../../state/router";
import { identity, info } from "../../state/session";
import { Card, PageHeader } from "../../ui";
import { ChangeOwnPassword } from "./password";
import { showRange } from "./scope";

/** The rights on locks and releases follow from those on keys. */
const IMPLIED = /^\/_cfgstore\/(lock|canary|release)\//;
const show = (ranges: Range[]) => ranges.filter(({ key }) => !IMPLIED.test(key)).map(showRange);

export function OwnRights() {
  const { user, root, roles, readable, writable } = identity.value;
  const hasPassword = info.value?.login === "password" && !user.startsWith("oidc:");
  const lists = {
    "Your roles": roles.map(roleLabel),
    "You may read": show(readable),
    "You may write": show(writable),
  };
  return (
    <>
      <PageHeader title="Your account" actions={hasPassword && <ChangeOwnPassword />}>
        These are your permissions. {!root && "For more access, ask an administrator."}
      </PageHeader>
      <div class="columns">
        {Object.entries(lists).map(([title, items]) => (
          <Card flush key={title} title={title}>
            <ul class="entries" aria-label={title}>
              {items.map((item) => (
                <li key={item} class="mono">
                  {item}
                </li>
              ))}
              {!items.length && <li class="muted">{title === "Your roles" ? "No roles" : "No keys"}</li>}
            </ul>
          </Card>
        ))}
      </div>
      <div class="row">
        {info.value?.login === "password" && <a class="button" href={href("cluster", { tab: "login" })}>Command line</a>}
        <a class="button" href={href("rules")}>Rules for your keys</a>
        <a class="button" href={href("cluster", { tab: "locks" })}>Locks</a>
      </div>
    </>
  );
}
