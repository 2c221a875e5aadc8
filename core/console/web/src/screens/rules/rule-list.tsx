import type { ComponentChildren } from "preact";
import type { Load } from "../../state/load";
import { identity } from "../../state/session";
import { Button, Card, type Column, Empty, Loaded, Paged, Table } from "../../ui";

/** Rules, users and roles change without an event on a key. */
export const POLLED = { live: false, pollMs: 5000 } as const;

interface RuleListProps<T> {
  title: string;
  /** What rules of this kind do. */
  children: ComponentChildren;
  load: Load<T[]>;
  columns: Column<T>[];
  nameOf: (rule: T) => string;
  addLabel: string;
  onAdd: () => void;
  onEdit: (rule: T) => void;
  removal: (rule: T) => ComponentChildren;
}

/** The rules of one kind, with the controls to change them if the user is root. */
export function RuleList<T>({
  title,
  children,
  load,
  columns,
  nameOf,
  addLabel,
  onAdd,
  onEdit,
  removal,
}: RuleListProps<T>) {
  const { root } = identity.value;
  const actions: Column<T> = {
    title: "Actions",
    kind: "actions",
    cell: (rule) => (
      <>
        <Button small label={`Edit ${nameOf(rule)}`} onClick={() => onEdit(rule)}>
          Edit
        </Button>
        {removal(rule)}
      </>
    ),
  };
  return (
    <Card
      flush
      title={title}
      actions={
        root &&
        load.data && (
          <Button kind="primary" icon="plus" onClick={onAdd}>
            {addLabel}
          </Button>
        )
      }
    >
      <Loaded load={load}>
        {(rules) =>
          rules.length ? (
            <>
              <p class="card-body muted">{children}</p>
              <Paged items={rules}>
                {(rows) => (
                  <Table label={title} columns={root ? [...columns, actions] : columns} rows={rows} rowKey={nameOf} />
                )}
              </Paged>
            </>
          ) : (
            <Empty icon="rules" title={`No ${title.toLowerCase()}`}>
              {children}
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}

/** Rules have no compare-and-swap, so a form compares the rule that it opened, if any, with a fresh listing. */
export function refuseOverwrite<T>(original: T | undefined, current: T | undefined): void {
  if (!original && current) throw new Error("This rule exists already. To change it, choose Edit in the list.");
  if (JSON.stringify(original) !== JSON.stringify(current)) {
    throw new Error("This rule was changed or removed since you opened it. Copy your edit, and open the rule again.");
  }
}
