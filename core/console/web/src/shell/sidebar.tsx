import { Fragment } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { person, roleLabel } from "../lib/format";
import { readableBelow, PREFIX as SERVICES } from "../screens/services/instances";
import { draft } from "../state/draft";
import { hasUnsavedWork } from "../state/edits";
import { connection } from "../state/live";
import { href, route } from "../state/router";
import { identity, mayReadKeys, signedOn } from "../state/session";
import { restart } from "../state/stored";
import { switchTheme, theme } from "../state/theme";
import { Badge, Button, Dialog, Icon, type IconName } from "../ui";

const isRoot = () => identity.value.root;

/** A screen that is not offered still opens by its address, and shows what the user may see of it. */
const LINKS: [screen: string, label: string, icon: IconName, isOffered: () => boolean][] = [
  ["overview", "Applications", "overview", () => true],
  ["changes", "Change sets", "changes", mayReadKeys],
  ["activity", "Activity", "activity", mayReadKeys],
  ["keys", "Keys", "folder", mayReadKeys],
  ["services", "Services", "services", () => readableBelow(SERVICES).length > 0],
  ["cluster", "Cluster", "cluster", isRoot],
  ["rules", "Rules", "rules", isRoot],
  ["access", "Access", "access", isRoot],
];
/** The screens that have no link of their own. */
const PARENTS = new Map([
  ["application", "overview"],
  ["compare", "overview"],
  ["flags", "overview"],
  ["start", "overview"],
  ["key", "keys"],
  ["release", "changes"],
]);
const CONNECTION = { connecting: "Connecting", live: "Live", lost: "Offline" };

export function Sidebar({ onSkip }: { onSkip: () => void }) {
  const { screen, query } = route.value;
  const drafted = draft.value.length;
  const section = PARENTS.get(screen) ?? (drafted && query.view === "draft" ? "draft" : screen);
  const current = (name: string) => (name === section ? "page" : undefined);
  const menu = useRef<HTMLElement>(null);
  // On a phone, the menu scrolls sideways. `scrollIntoView` would also move the keyboard's starting point.
  useLayoutEffect(() => {
    const link = menu.current?.querySelector<HTMLElement>("[aria-current]");
    const observer = new ResizeObserver(() => link && menu.current?.scrollTo(link.offsetLeft + (link.offsetWidth - innerWidth) / 2, 0));
    observer.observe(menu.current as HTMLElement);
    return () => observer.disconnect();
  }, [section]);
  return (
    <header class="sidebar">
      <button type="button" class="button skip" onClick={onSkip}>
        Skip to the content
      </button>
      <div class="brand">
        <img src="icon.svg" alt="" width="26" height="26" />
        <strong>cfgstore</strong>
        <span class="connection" data-state={connection.value} role="status" aria-label="Connection">
          {CONNECTION[connection.value]}
        </span>
      </div>
      <nav ref={menu} aria-label="Main">
        {LINKS.filter(([, , , isOffered]) => isOffered()).map(([name, label, icon]) => (
          <Fragment key={name}>
            <a href={href(name)} aria-current={current(name)}>
              <Icon name={icon} />
              {label}
            </a>
            {name === "changes" && drafted > 0 && (
              <a href={href("changes", { view: "draft" })} aria-current={current("draft")}>
                <Icon name="edit" />
                Draft <Badge tone="warn">{drafted}</Badge>
              </a>
            )}
          </Fragment>
        ))}
      </nav>
      <Account />
    </header>
  );
}

function Account() {
  const [asking, setAsking] = useState(false);
  const logOut = () => (hasUnsavedWork() ? setAsking(true) : restart());
  const { user, roles, root, auth_enabled } = identity.value;
  const rights = roles.map(roleLabel).join(", ") || (root ? "Full access" : "No roles");
  const own = person(signedOn.value);
  const otherTheme = theme.value === "dark" ? "light" : "dark";
  return (
    <div class="account">
      <div class="grow">
        <a class="ellipsis" href={href("access", { tab: "account" })} title={`Your account: ${user}`}>
          <strong>{own?.user === user ? own.name : user || "Anonymous"}</strong>
        </a>
        <small class="ellipsis">{auth_enabled ? rights : "No authentication"}</small>
      </div>
      <Button small kind="quiet" icon="theme" label={`Use the ${otherTheme} theme`} onClick={switchTheme} />
      <Button small kind="quiet" icon="exit" label="Log out" onClick={logOut} />
      {asking && (
        <Dialog
          danger
          title="Log out?"
          action="Discard and log out"
          onSubmit={restart}
          onClose={() => setAsking(false)}
        >
          <p>Your draft and your unsaved edits exist only in this tab, and will be lost.</p>
        </Dialog>
      )}
    </div>
  );
}
