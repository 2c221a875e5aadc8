import { call, type Retention } from "../../api";
import { showKey } from "../../lib/bytes";
import { count, formatSize } from "../../lib/format";
import { storedForm } from "../../state/form";
import { useLoad } from "../../state/load";
import { identity } from "../../state/session";
import { Badge, type Column, Confirm } from "../../ui";
import { limitsOf, RetentionDialog, type RetentionForm, showAge } from "./retention-dialog";
import { POLLED, RuleList } from "./rule-list";

const nameOf = ({ prefix }: Retention) => showKey(prefix) || "all other keys";

const COLUMNS: Column<Retention>[] = [
  { title: "Keys below", cell: ({ prefix }) => (prefix ? <code>{showKey(prefix)}</code> : "All other keys") },
  {
    title: "Keeps",
    cell: (rule) => (rule.count ? `${count(rule.count, "change")} of each key` : <Badge tone="warn">No history</Badge>),
  },
  { title: "Maximum age", cell: (rule) => rule.count > 0 && (showAge(rule.max_age_secs) || "No limit") },
];

export function RetentionRules() {
  const { data, error } = useLoad((signal) => call("history/listretention", {}, { signal }), [], POLLED);
  const [form, open] = storedForm<RetentionForm>("retention");
  return (
    <>
      <RuleList
        title="Retention rules"
        load={{ data: data?.retention, error }}
        columns={COLUMNS}
        nameOf={nameOf}
        addLabel="Add a rule"
        onAdd={() => open({ isNew: true, prefix: "", count: "100", age: "" })}
        onEdit={(rule) =>
          open({ isNew: false, original: limitsOf(rule), prefix: showKey(rule.prefix), ...limitsOf(rule) })
        }
        removal={(retention) => (
          <Confirm
            verb={retention.prefix ? "Remove" : "Reset"}
            object={`the rule for ${nameOf(retention)}`}
            done={`The rule is ${retention.prefix ? "removed" : "reset"}.`}
            onConfirm={() => call("history/setretention", { retention: { prefix: retention.prefix }, remove: true })}
          >
            {retention.prefix ? "The rule of the next shorter prefix" : "The default of 100 changes"} then applies. If
            it keeps less, the older changes are discarded permanently.
          </Confirm>
        )}
      >
        The rule with the longest matching prefix decides how much history a key keeps.
        {data &&
          ` The history has ${count(data.changes, "change")}, and uses ${formatSize(data.size_bytes)} of ${formatSize(data.max_size_bytes)}.`}
      </RuleList>
      {identity.value.root && form && data && <RetentionDialog form={form} rules={data.retention} />}
    </>
  );
}
