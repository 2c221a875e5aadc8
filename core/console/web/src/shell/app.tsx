import type { ComponentType } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import Access from "../screens/access";
import Activity from "../screens/activity";
import Application from "../screens/applications";
import Changes from "../screens/changes";
import Cluster from "../screens/cluster";
import Compare from "../screens/compare";
import { DraftBar } from "../screens/draft/bar";
import { Receipt } from "../screens/draft/receipt";
import Key from "../screens/key";
import Keys from "../screens/keys";
import Overview from "../screens/overview";
import Release from "../screens/release";
import Rules from "../screens/rules";
import Services from "../screens/services";
import Start from "../screens/start";
import { connection } from "../state/live";
import { href, route } from "../state/router";
import { info, loggedIn, wasLoggedIn } from "../state/session";
import { ErrorNotice, Notice, PageHeader, Toasts } from "../ui";
import { AcceptInvitation, invitationSecret } from "./invitation";
import { Entrance } from "./login";
import { Sidebar } from "./sidebar";
import "./shell.css";

const SCREENS = new Map<string, ComponentType>([
  ["overview", Overview],
  ["application", Application],
  ["keys", Keys],
  ["key", Key],
  ["compare", Compare],
  ["changes", Changes],
  ["release", Release],
  ["activity", Activity],
  ["services", Services],
  ["cluster", Cluster],
  ["rules", Rules],
  ["access", Access],
  ["start", Start],
]);

export function App() {
  const secret = invitationSecret.value;
  if (secret !== undefined) return <AcceptInvitation key={secret} secret={secret} />;
  return (
    <>
      <Entrance />
      {wasLoggedIn.value && <Shell />}
    </>
  );
}

/** During a new login the shell is only hidden, so that every form keeps its content. */
function Shell() {
  const main = useRef<HTMLElement>(null);
  const { screen, query } = route.value;
  const place = [screen, query.key, query.id, screen === "keys" && query.prefix, screen === "services" && query.name].join();
  // The link that had the focus may be gone, so the keyboard starts again at the content.
  useLayoutEffect(() => {
    main.current?.focus();
    scrollTo(0, 0);
  }, [place]);
  useLayoutEffect(() => keepFocus(main.current as HTMLElement), []);
  return (
    <div class="shell" hidden={!loggedIn.value}>
      <Sidebar onSkip={() => main.current?.focus()} />
      <main ref={main} tabIndex={-1} class="stack">
        {connection.value === "lost" && (
          <Notice tone="warn">
            The connection is lost, so this page may be out of date. It reconnects automatically, and keeps your edits.
          </Notice>
        )}
        <DraftBar />
        <Screen key={screen} name={screen} />
        <Receipt />
        <Toasts />
        <small class="about">
          cfgstore {info.value?.version} ·{" "}
          <a href="licenses.txt" target="_blank" rel="noopener">
            Licences
          </a>
        </small>
      </main>
    </div>
  );
}

/** When the focused control disappears, as Publish does after its use, the part of the page around it gets the focus. */
function keepFocus(main: HTMLElement): () => void {
  let path: HTMLElement[] = [];
  main.addEventListener("focusin", (event) => {
    path = event.composedPath() as HTMLElement[];
  });
  const observer = new MutationObserver(() => {
    if (document.activeElement !== document.body || path[0]?.isConnected !== false) return;
    const part = path.find((each) => each.isConnected)?.closest<HTMLElement>("dialog, section, .page-header, main");
    part?.setAttribute("tabindex", "-1");
    part?.focus({ preventScroll: true });
  });
  observer.observe(main, { childList: true, subtree: true });
  return () => observer.disconnect();
}

function Screen({ name }: { name: string }) {
  const [error, retry] = useErrorBoundary(reportError);
  const Content = SCREENS.get(name) ?? NotFound;
  return error ? <ErrorNotice error={error} onRetry={retry} /> : <Content />;
}

function NotFound() {
  return (
    <PageHeader title="Page not found">
      <p>
        Check the address, or go to your <a href={href("overview")}>applications</a>.
      </p>
    </PageHeader>
  );
}
