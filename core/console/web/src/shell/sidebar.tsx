import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { person, roleLabel } from "../lib/format";
import { ADVANCED_TABS } from "../screens/access";
import { readableBelow, PREFIX as SERVICES } from "../screens/services/instances";
import { marksOfDrafts } from "../state/draft";
import { connection } from "../state/live";
import { href, route } from "../state/router";
import { identity, logOut, mayReadKeys, signedOn } from "../state/session";
import { switchTheme, theme } from "../state/theme";
import { Button, Dialog, Icon, type IconName } from "../ui";

const isRoot = () => identity.value.root;

interface Link {
  section: string;
  label: string;
  icon: IconName;
  /** A screen that is not offered still opens by its address, and shows what the user may see of it. */
  isOffered: () => boolean;
  address?: string;
}

const LINKS: Link[] = [
  { section: "overview", label: "Applications", icon: "overview", isOffered: () => true },
  { section: "changes", label: "Proposals", icon: "changes", isOffered: mayReadKeys },
  { section: "activity", label: "Activity", icon: "activity", isOffered: mayReadKeys },
  { section: "access", label: "People", icon: "access", isOffered: isRoot },
  { section: "cluster", label: "Cluster", icon: "cluster", isOffered: isRoot },
];
const ADVANCED: Link[] = [
  { section: "keys", label: "Key-value store", icon: "folder", isOffered: mayReadKeys },
  { section: "compare", label: "Compare", icon: "changes", isOffered: mayReadKeys },
  { section: "services", label: "Services", icon: "services", isOffered: () => readableBelow(SERVICES).length > 0 },
  { section: "rules", label: "Rules", icon: "rules", isOffered: isRoot },
  { section: "roles", label: "Roles", icon: "lock", isOffered: isRoot, address: href("access", { tab: "roles" }) },
];
/** The screens that have no link of their own. */
const PARENTS = new Map([
  ["application", "overview"],
  ["start", "overview"],
  ["key", "keys"],
  ["release", "changes"],
]);
const CONNECTION = { connecting: "Connecting", live: "Online", lost: "Offline" };

function currentSection(): string {
  const { screen, query } = route.value;
  if (screen === "access" && (query.role || ADVANCED_TABS.has(query.tab ?? ""))) return "roles";
  return PARENTS.get(screen) ?? screen;
}

export function Sidebar({ onSkip }: { onSkip: () => void }) {
  const section = currentSection();
  const advanced = ADVANCED.filter(({ isOffered }) => isOffered());
  const [isUnfolded, setUnfolded] = useState<boolean>();
  const showsAdvanced = isUnfolded ?? advanced.some((each) => each.section === section);
  const link = ({ section: own, label, icon, address = href(own) }: Link) => (
    <a key={own} href={address} aria-current={own === section ? "page" : undefined}>
      <Icon name={icon} />
      {label}
    </a>
  );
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
        {LINKS.filter(({ isOffered }) => isOffered()).map(link)}
        {advanced.length > 0 && (
          <button type="button" aria-expanded={showsAdvanced} onClick={() => setUnfolded(!showsAdvanced)}>
            <Icon name="down" />
            Advanced
          </button>
        )}
        {showsAdvanced && advanced.map(link)}
      </nav>
      <Account />
    </header>
  );
}

function Account() {
  const [asking, setAsking] = useState(false);
  const leave = () => (marksOfDrafts().length ? setAsking(true) : logOut());
  function discardAndLeave() {
    // A tab that has crashed cannot remove its own mark.
    for (const mark of marksOfDrafts()) localStorage.removeItem(mark);
    logOut();
  }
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
      <Button small kind="quiet" icon="exit" label="Log out" onClick={leave} />
      {asking && (
        <Dialog danger title="Log out?" action="Discard and log out" onSubmit={discardAndLeave} onClose={() => setAsking(false)}>
          <p>Logging out ends all your tabs, and the draft in one of them will be lost.</p>
        </Dialog>
      )}
    </div>
  );
}
