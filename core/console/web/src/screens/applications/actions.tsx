// The buttons beside an application's name, and their dialogs.
import { useLayoutEffect, useState } from "preact/hooks";
import type { Environment } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { isForField } from "../../lib/keyboard";
import { rangesBelow } from "../../lib/ranges";
import { draft } from "../../state/draft";
import { href, navigate, route, setQuery } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Menu } from "../../ui";
import { NewVariable, type Pasted, PasteVariables } from "./add-variables";
import type { Contents } from "./contents";
import { environmentOf, lastName, prefixOf, titleOf, variableKey } from "./environments";
import { focusCell, openEditor, opened } from "./focus";
import { NewKey } from "./new-key";

const mayWriteBelow = (prefix: Bytes) => rangesBelow(prefix, identity.value.writable).length > 0;

const NEW_OF_TAB: Record<string, Addition | undefined> = { flags: "flag", settings: "setting" };

type Addition = "variable" | "flag" | "setting";

/** A value may contain `=` too, as base64 and a DSN do. So the name must be known, or look like one and have a value. */
function namesVariable(text: string, { entries, environments, prefix }: Contents): boolean {
  const first = text.split(/[\r\n]/).find((line) => /^\s*[^#\s]/.test(line)) ?? "";
  const [, name = "", rest = ""] = /^\s*(?:export\s+)?([\w.]+)\s*=(.*)/.exec(first) ?? [];
  const isKnown = !!name && [prefix, ...environments].some((folder) => entries.has(`${folder}env/${name}` as Bytes));
  return isKnown || (/^[A-Z][A-Z\d_]*$/.test(name) && /[^=]/.test(rest));
}

export function Actions({ contents, declared }: { contents: Contents; declared: Environment[] }) {
  const { prefix, environments } = contents;
  const [adding, setAdding] = useState<Addition>();
  const [pasted, setPasted] = useState<Pasted>();
  const [added, setAdded] = useState<{ path: string }>();
  const writable = declared.filter((each) => mayWriteBelow(variableKey(each, "")));
  const hasVariables = writable.length > 0;

  useLayoutEffect(() => {
    function paste(event: ClipboardEvent) {
      const text = event.clipboardData?.getData("text/plain") ?? "";
      if (!hasVariables || !text.includes("=")) return;
      const target = event.target as HTMLTextAreaElement;
      const isForVariable = target.matches(".variable-input, .application-filters input") || (adding === "variable" && !pasted);
      if (isForField(event) && !(isForVariable && namesVariable(text, contents))) return;

      event.preventDefault();
      const environment = environmentOf(opened.peek() ?? prefix, writable);
      setPasted({ text, prefix: environment && prefixOf(environment), field: target.matches(".variable-input") ? target : undefined });
    }
    document.addEventListener("paste", paste);
    return () => document.removeEventListener("paste", paste);
  });

  // A row that was just added must not be out of sight.
  useLayoutEffect(() => {
    if (!added || adding || pasted) return;
    const row = document.querySelector(`[data-row="${CSS.escape(added.path)}"]`);
    row?.scrollIntoView({ block: "center" });
    focusCell(row?.querySelector(".matrix-drafted"));
    setAdded(undefined);
  }, [added, adding, pasted]);
  function onAdded(path?: string) {
    openEditor();
    setAdding(undefined);
    if (!path) return;
    const { kind } = route.value.query;
    setQuery({ q: "", kind: NEW_OF_TAB[kind ?? ""] === adding && !pasted ? kind : "", show: "" });
    setAdded({ path });
  }

  if (!mayWriteBelow(prefix)) return null;
  const application = titleOf(prefix);
  const start = (label: string, query: Record<string, string>) => ({ label, run: () => navigate(href("start", query)) });
  const nested = writable.map(prefixOf).filter((each) => each !== prefix);
  const main = NEW_OF_TAB[route.value.query.kind ?? ""] ?? (hasVariables ? "variable" : "setting");
  const additions: Addition[] = hasVariables ? ["variable", "flag", "setting"] : ["flag", "setting"];
  function add(kind: Addition) {
    openEditor();
    setAdding(kind);
  }
  const shared = { contents, onAdded, onClose: () => setAdding(undefined) };
  return (
    <>
      <Menu
        items={[
          ...additions.filter((kind) => kind !== main).map((kind) => ({ label: `New ${kind}`, run: () => add(kind) })),
          ...nested.map(lastName).map((environment) => start(`Import a .env file into ${environment}`, { application, environment })),
          ...writable.map((each) => start(`Link a server to ${lastName(prefixOf(each))}`, { link: each.name })),
          identity.value.root && /^\/./.test(prefix) && start("Add an environment", { application }),
        ]}
      />
      {main === "variable" && <Button onClick={() => setPasted({ text: "" })}>Paste variables</Button>}
      <Button kind={draft.value.length ? undefined : "primary"} icon="plus" onClick={() => add(main)}>
        New {main}
      </Button>
      {adding === "variable" && <NewVariable {...shared} writable={writable.map(prefixOf)} />}
      {adding && adding !== "variable" && <NewKey {...shared} kind={adding} writable={environments.length ? environments.filter(mayWriteBelow) : [prefix]} />}
      {pasted && <PasteVariables {...shared} writable={writable.map(prefixOf)} pasted={pasted} onClose={() => setPasted(undefined)} />}
    </>
  );
}
