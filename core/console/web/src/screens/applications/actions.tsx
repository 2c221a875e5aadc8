// The buttons beside an application's name, and their dialogs.
import { useLayoutEffect, useState } from "preact/hooks";
import type { Environment } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { isForField } from "../../lib/keyboard";
import { rangesBelow } from "../../lib/ranges";
import { draft } from "../../state/draft";
import { href, navigate, setQuery } from "../../state/router";
import { identity } from "../../state/session";
import { Button, Menu } from "../../ui";
import { NewVariable, PasteVariables } from "./add-variables";
import type { Contents } from "./contents";
import { lastName, prefixOf, titleOf, variableKey } from "./environments";
import { focusCell, openEditor } from "./focus";
import { NewKey } from "./new-key";

const mayWriteBelow = (prefix: Bytes) => rangesBelow(prefix, identity.value.writable).length > 0;

export function Actions({ contents, declared }: { contents: Contents; declared: Environment[] }) {
  const { prefix, environments } = contents;
  const [dialog, setDialog] = useState<"variable" | "paste" | "flag" | "setting">();
  const [pasted, setPasted] = useState("");
  const [added, setAdded] = useState<{ name: string }>();
  const writable = declared.filter((each) => mayWriteBelow(variableKey(each, "")));
  const hasVariables = writable.length > 0;
  function open(next: typeof dialog, text = "") {
    openEditor();
    setPasted(text);
    setDialog(next);
  }
  useLayoutEffect(() => {
    function paste(event: ClipboardEvent) {
      const text = event.clipboardData?.getData("text/plain");
      if (!hasVariables || isForField(event) || !text?.includes("=")) return;
      event.preventDefault();
      open("paste", text);
    }
    document.addEventListener("paste", paste);
    return () => document.removeEventListener("paste", paste);
  }, [hasVariables]);
  // A variable that was just added must not be out of sight.
  useLayoutEffect(() => {
    if (!added || dialog) return;
    const row = document.querySelector(`[data-row="env/${added.name}"]`);
    row?.scrollIntoView({ block: "center" });
    focusCell(row?.querySelector(".matrix-drafted"));
    setAdded(undefined);
  }, [added, dialog]);
  function onAdded(name: string) {
    setQuery({ q: "", kind: "", show: "" });
    setAdded({ name });
  }

  if (!mayWriteBelow(prefix)) return null;
  const application = titleOf(prefix);
  const start = (label: string, query: Record<string, string>) => ({ label, run: () => navigate(href("start", query)) });
  const nested = writable.map(prefixOf).filter((each) => each !== prefix);
  const onClose = () => setDialog(undefined);
  const variables = { contents, writable, onAdded, onClose };
  const newKeys = (["flag", "setting"] as const).map((kind) => ({ label: `New ${kind}`, run: () => open(kind) }));
  return (
    <>
      <Menu
        items={[
          ...(hasVariables ? newKeys : []),
          ...nested.map(lastName).map((environment) => start(`Import a .env file into ${environment}`, { application, environment })),
          ...writable.map((each) => start(`Link a server to ${lastName(prefixOf(each))}`, { link: each.name })),
          identity.value.root && /^\/./.test(prefix) && start("Add an environment", { application }),
        ]}
      />
      {hasVariables ? (
        <>
          <Button onClick={() => open("paste")}>Paste variables</Button>
          <Button kind={draft.value.length ? undefined : "primary"} icon="plus" onClick={() => open("variable")}>
            New variable
          </Button>
        </>
      ) : (
        newKeys.map(({ label, run }) => (
          <Button key={label} onClick={run}>
            {label}
          </Button>
        ))
      )}
      {dialog === "variable" && <NewVariable {...variables} />}
      {dialog === "paste" && <PasteVariables {...variables} pasted={pasted} />}
      {(dialog === "flag" || dialog === "setting") && (
        <NewKey kind={dialog} prefixes={environments.filter(mayWriteBelow)} fallback={prefix} onClose={onClose} />
      )}
    </>
  );
}
