import type { ComponentChildren } from "preact";
import { Code, hasCode } from "../../api";
import { count } from "../../lib/format";
import { useLoad, useSettled } from "../../state/load";
import { href, route, setQuery } from "../../state/router";
import { Button, Card, Empty, Loaded, Table, TextField } from "../../ui";
import { POLLED } from "../rules/rule-list";
import { userLabels } from "./names";

/** Each row costs a call. */
const MAX_ROWS = 50;

interface DirectoryProps {
  kind: "user" | "role";
  /** The advice while there is no entry. */
  children: ComponentChildren;
  list: (signal: AbortSignal) => Promise<string[]>;
  detailTitle: string;
  detail: (name: string, signal: AbortSignal) => Promise<ComponentChildren>;
  onAdd: () => void;
}

/** Lists the users or the roles whose name contains the text of a filter. */
export function Directory({ kind, children, list, detailTitle, detail, onAdd }: DirectoryProps) {
  const typed = route.value.query.q ?? "";
  const filter = useSettled(typed.toLowerCase(), 200);
  async function read(signal: AbortSignal) {
    const label = kind === "user" ? await userLabels(signal) : String;
    const names = (await list(signal)).filter((name) => label(name).toLowerCase().includes(filter));
    const rows = names.slice(0, MAX_ROWS).map((name) =>
      detail(name, signal).then(
        (content) => [{ name, label: label(name), content }],
        // Somebody has deleted it since the listing.
        (error) => (hasCode(error, Code.FailedPrecondition) ? [] : Promise.reject(error)),
      ),
    );
    return { rows: (await Promise.all(rows)).flat(), omitted: names.length - rows.length };
  }
  const load = useLoad(read, [filter], POLLED);
  return (
    <>
      <div class="toolbar">
        <TextField type="search" label={`Find a ${kind}`} value={typed} onChange={(q) => setQuery({ q })} />
        <Button icon="plus" onClick={onAdd}>
          Add a {kind}
        </Button>
      </div>
      <Card flush>
        <Loaded load={load}>
          {({ rows }) =>
            rows.length ? (
              <Table
                label={`All ${kind}s`}
                rows={rows}
                rowKey={({ name }) => name}
                columns={[
                  { title: "Name", cell: ({ name, label }) => <a href={href("access", { [kind]: name })}>{label}</a> },
                  { title: detailTitle, cell: ({ content }) => content || <span class="muted">None</span> },
                ]}
              />
            ) : (
              <Empty icon="access" title={filter ? `No ${kind} matches` : `No ${kind}s`}>
                {!filter && children}
              </Empty>
            )
          }
        </Loaded>
      </Card>
      {!!load.data?.omitted && (
        <p class="muted">Type a part of a name to find the other {count(load.data.omitted, kind)}.</p>
      )}
    </>
  );
}
