import type { ReleaseStep } from "../../api";
import { formatNumber, formatPercent } from "../../lib/format";
import { Card } from "../../ui";
import { GROUP_NAMES } from "./charts";
import { GROUPS, percentOf } from "./samples";

function Bad({ bad = 0n, requests = 0n }: { bad?: bigint; requests?: bigint }) {
  return (
    <td data-kind="number">
      {formatNumber(bad)} {bad > 0n && <small>{formatPercent(percentOf(Number(bad), Number(requests)) ?? 0)}</small>}
    </td>
  );
}

/** Unlike other tables, it keeps its columns on a phone, because the groups are to be compared. */
export function Counts({ steps }: { steps: ReleaseStep[] }) {
  return (
    <Card flush title="Counts">
      <table class="release-counts" aria-label="Counts">
        <thead>
          <tr>
            <th scope="col">Group</th>
            {["Requests", "Failed", "Slow"].map((title) => (
              <th key={title} scope="col" data-kind="number">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        {steps.map((step, at) => (
          <tbody key={`${at} ${step.target}`}>
            <tr>
              <th scope="rowgroup" colSpan={4}>
                Step {at + 1} <code>{step.target}</code>
              </th>
            </tr>
            {GROUPS.map((group) => (
              <tr key={group}>
                <th scope="row">{GROUP_NAMES[group]}</th>
                <td data-kind="number">{formatNumber(step[group]?.requests ?? 0)}</td>
                <Bad bad={step[group]?.failed} requests={step[group]?.requests} />
                <Bad bad={step[group]?.slow} requests={step[group]?.requests} />
              </tr>
            ))}
          </tbody>
        ))}
      </table>
    </Card>
  );
}
