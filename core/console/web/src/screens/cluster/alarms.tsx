import { call } from "../../api";
import { useLoad } from "../../state/load";
import { Notice } from "../../ui";
import { formatId, POLLED } from "./parts";

/** Shows each active alarm with its remedy. The screen around it reports a server that does not respond. */
export function Alarms() {
  const { data } = useLoad((signal) => call("maintenance/alarm", { action: "GET" }, { signal }), [], POLLED);
  return (
    <>
      {data?.alarms.map(({ alarm, memberID }) => (
        <Notice key={`${alarm}${memberID}`} tone="bad">
          <strong>
            Member {formatId(memberID)} {alarm === "NOSPACE" ? "is out of space." : "has corrupt data."}
          </strong>{" "}
          {alarm === "NOSPACE"
            ? "Writes may fail. Free its disk, raise the quota, or delete keys and compact."
            : "Replace this member."}{" "}
          Then run <code>sudo cfgctl alarm disarm</code>.
        </Notice>
      ))}
    </>
  );
}
