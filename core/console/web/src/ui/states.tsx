import type { ComponentChildren } from "preact";
import { isOutage } from "../api";
import { isPermissionDenied } from "../api/etcd-texts";
import { inOwnWords } from "../lib/words";
import { connection, refresh } from "../state/live";
import type { Load } from "../state/load";
import { Button } from "./form";
import { Icon, type IconName } from "./icon";
import type { Tone } from "./layout";

interface Content {
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Empty({ title, icon = "info", actions, children }: Content & { title: string; icon?: IconName }) {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children && <p class="muted">{children}</p>}
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}

export function Loading() {
  return (
    <div class="loading" role="status" aria-busy="true">
      Loading…
    </div>
  );
}

export function Notice({ tone = "info", actions, children }: Content & { tone?: Tone }) {
  return (
    <div class={`notice tone-${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone === "good" ? "check" : tone === "bad" || tone === "warn" ? "alert" : "info"} />
      <div class="notice-text">{children}</div>
      {actions}
    </div>
  );
}

function describe(error: unknown): string {
  const text = (error instanceof Error ? error.message : String(error)).replace(/^(etcdserver|cfgstore): /, "");
  if (isPermissionDenied(text)) return "Permission denied. Ask an administrator for a role that allows this.";
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** The server's messages put commands between backticks, as for a terminal. */
export const withCode = (text: string) =>
  text.split(/`([^`\n]+)`/).map((part, at) => (at % 2 ? <code>{part}</code> : part));

/** Shows nothing without an error. */
export function ErrorNotice({ error, onRetry }: { error: unknown; onRetry?: () => void }) {
  if (!error) return null;
  const retry = onRetry && (
    <Button small onClick={onRetry}>
      Try again
    </Button>
  );
  return (
    <Notice tone="bad" actions={retry}>
      {withCode(inOwnWords(describe(error)))}
    </Notice>
  );
}

/** Shows why a load has failed. The shell reports an outage once for the whole page. */
export function LoadError({ error }: { error: unknown }) {
  return isOutage(error) && connection.value !== "live" ? null : <ErrorNotice error={error} onRetry={refresh} />;
}

/** Shows the data of `useLoad`, or that it is loading or has failed. */
export function Loaded<T>({ load, children }: { load: Load<T>; children: (data: T) => ComponentChildren }) {
  const { data, error } = load;
  return (
    <>
      <LoadError error={error} />
      {data === undefined ? !error && <Loading /> : children(data)}
    </>
  );
}
