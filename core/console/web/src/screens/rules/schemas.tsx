import { useState } from "preact/hooks";
import { call, type Schema } from "../../api";
import { listSchemas } from "../../api/schemas";
import { type Bytes, toText } from "../../lib/bytes";
import { pretty, visible } from "../../lib/values";
import { storedForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { href, route } from "../../state/router";
import { identity } from "../../state/session";
import { Card, type Column, Confirm, Value } from "../../ui";
import { POLLED, RuleList } from "./rule-list";
import { SchemaDialog, type SchemaForm, Warnings } from "./schema-dialog";

const TEMPLATE = pretty('{"type":"object","required":[],"properties":{}}');

function describe(schema: Bytes): string {
  try {
    const { title } = JSON.parse(toText(schema) ?? "");
    if (title && typeof title === "string") return `Values that match “${visible(title.slice(0, 80))}”`;
  } catch {
    // The link still leads to its text.
  }
  return "Values that match a schema";
}

const COLUMNS: Column<Schema>[] = [
  { title: "Applies to", cell: ({ pattern }) => <code>{pattern}</code> },
  {
    title: "Requires",
    cell: ({ pattern, schema, sealed }) =>
      sealed ? (
        "Encrypted secrets"
      ) : (
        <a href={href("rules", { tab: "schemas", pattern })}>{describe(schema)}</a>
      ),
  },
];

export function Schemas() {
  const load = useLoad(listSchemas, [], POLLED);
  const [form, open] = storedForm<SchemaForm>("schema");
  const [warnings, setWarnings] = useState<string[]>([]);
  const shown = load.data?.find(({ pattern, sealed }) => !sealed && pattern === route.value.query.pattern);
  if (shown) {
    return (
      <Card
        flush
        title={<code>{shown.pattern}</code>}
        actions={<a href={href("rules", { tab: "schemas" })}>All schemas</a>}
      >
        <Value value={shown.schema} />
      </Card>
    );
  }
  return (
    <>
      <Warnings warnings={warnings} />
      <RuleList
        title="Schemas"
        load={load}
        columns={COLUMNS}
        nameOf={({ pattern }) => pattern}
        addLabel="Add a schema"
        onAdd={() => open({ isNew: true, pattern: "", kind: "schema", text: TEMPLATE })}
        onEdit={({ pattern, schema, sealed }) =>
          open({
            isNew: false,
            original: { pattern, schema, sealed },
            pattern,
            kind: sealed ? "sealed" : "schema",
            text: pretty(toText(schema) || TEMPLATE),
          })
        }
        removal={({ pattern }) => (
          <Confirm
            verb="Remove"
            object={`the schema of ${pattern}`}
            done="The schema is removed."
            onConfirm={() => call("schemas/unbind", { pattern })}
          >
            The store stops checking values against this schema, and keeps no copy of it.
          </Confirm>
        )}
      >
        A schema says which values are valid, and gives forms their labels. Nobody can save a value that breaks it.
      </RuleList>
      {identity.value.root && form && load.data && <SchemaDialog form={form} onBound={setWarnings} />}
    </>
  );
}
