import { call, type DeadLetter } from "../../api";
import { count } from "../../lib/format";
import { useAction, useLoad } from "../../state/load";
import { href } from "../../state/router";
import { Button, Card, type Column, Confirm, Empty, ErrorNotice, Loaded, Paged, Table, Time, toast } from "../../ui";
import { POLLED } from "./rule-list";

const revisionsOf = ({ from_revision: from, to_revision: to }: DeadLetter) =>
  from === to ? `revision ${from}` : `revisions ${from} to ${to}`;

export function DeadLetters({ name }: { name: string }) {
  const load = useLoad(
    async (signal) => (await call("notifications/deadletters", { name }, { signal })).dead_letters,
    [name],
    POLLED,
  );
  const resend = useAction(async (ids: bigint[]) => {
    const { delivered } = await call("notifications/retrydeadletters", { name, ids });
    const result = `Delivered ${delivered} of ${count(ids.length, "undelivered message")}.`;
    if (delivered < ids.length)
      throw new Error(`${result} Check the target, and that the history still has the changes.`);
    toast(result);
  });
  const controls = (ids: bigint[], object: string, suffix = "") => (
    <>
      <Button small label={`Resend${suffix} ${object}`} disabled={resend.busy} onClick={() => resend.run(ids)}>
        Resend{suffix}
      </Button>
      <Confirm
        verb={`Discard${suffix}`}
        object={object}
        done={`Discarded ${count(ids.length, "undelivered message")}.`}
        onConfirm={() => call("notifications/retrydeadletters", { name, ids, only_forget: true })}
      >
        The target will never be notified of these changes.
      </Confirm>
    </>
  );
  const columns: Column<DeadLetter>[] = [
    {
      title: "Message",
      cell: (letter) => <a href={href("activity", { revision: letter.to_revision })}>{revisionsOf(letter)}</a>,
    },
    { title: "Last attempt", cell: (letter) => <Time unixMs={letter.time_unix_ms} /> },
    { title: "Reason", cell: (letter) => letter.reason },
    {
      title: "Actions",
      kind: "actions",
      cell: (letter) => controls([letter.id], `the message for ${revisionsOf(letter)}`),
    },
  ];
  const all = load.data?.map(({ id }) => id) ?? [];
  const actions = (
    <>
      <a class="button small" href={href("rules", { tab: "notifications" })}>
        All rules
      </a>
      {all.length > 1 && controls(all, "undelivered messages", " all")}
    </>
  );
  return (
    <Card flush title={`Undelivered messages of ${name}`} actions={actions}>
      <ErrorNotice error={resend.error} />
      <Loaded load={load}>
        {(letters) =>
          letters.length ? (
            <Paged items={letters}>
              {(rows) => <Table label="Undelivered messages" columns={columns} rows={rows} rowKey={({ id }) => id} />}
            </Paged>
          ) : (
            <Empty icon="check" title="No undelivered messages">
              A message appears here when all attempts to deliver it have failed.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
