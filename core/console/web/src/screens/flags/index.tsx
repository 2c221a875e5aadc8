import { type Bytes, parseKey, showKey, toText } from "../../lib/bytes";
import { href, keyHref, route } from "../../state/router";
import { Loaded, PageHeader } from "../../ui";
import { Facts } from "../key";
import { FrozenNotice } from "../key/frozen";
import { useSubject } from "../key/subject";
import { ValueTab } from "../key/value";
import { FlagEditor } from "./editor";
import { folderOf, List } from "./list";
import "./flags.css";

export default function Flags() {
  const { prefix = "", name } = route.value.query;
  if (!name) return <List />;
  const key = parseKey(folderOf(prefix) + name);
  return <Flag key={key} flagKey={key} name={parseKey(name)} folder={folderOf(prefix)} />;
}

function Flag({ flagKey, name, folder }: { flagKey: Bytes; name: Bytes; folder: string }) {
  const load = useSubject(flagKey);
  const back = (
    <div>
      <a href={href("flags", { prefix: folder })}>{folder}</a>
    </div>
  );
  const history = (
    <a class="button" href={keyHref(flagKey, { tab: "history" })}>
      Key and history
    </a>
  );
  return (
    <>
      <PageHeader title={showKey(name)} above={back} actions={history}>
        {load.data ? <Facts subject={load.data} /> : "\u00a0"}
      </PageHeader>
      {load.data?.frozenBy !== undefined && <FrozenNotice id={load.data.frozenBy} />}
      <Loaded load={load}>
        {(subject) => (
          <ValueTab subject={subject} form={(source) => <FlagEditor {...source} name={toText(name) ?? name} />} />
        )}
      </Loaded>
    </>
  );
}
