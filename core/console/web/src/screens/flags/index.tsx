import { type Bytes, parseKey, showKey, toText } from "../../lib/bytes";
import { keyHref, route } from "../../state/router";
import { EnvironmentBadge, Loaded, PageHeader } from "../../ui";
import { applicationHref, placeOf, titleOf, useDeclared } from "../applications/environments";
import { Facts } from "../key";
import { FrozenNotice } from "../key/frozen";
import { useSubject } from "../key/subject";
import { ValueTab } from "../key/value";
import { FlagEditor } from "./editor";
import { folderOf } from "./folder";
import "./flags.css";

export default function Flags() {
  const { prefix = "", name = "" } = route.value.query;
  const key = parseKey(folderOf(prefix) + name);
  return <Flag key={key} flagKey={key} name={parseKey(name)} />;
}

function Flag({ flagKey, name }: { flagKey: Bytes; name: Bytes }) {
  const load = useSubject(flagKey);
  const { application, environment } = placeOf(flagKey, useDeclared());
  const back = (
    <div class="row">
      <a href={applicationHref(application)}>{titleOf(application)}</a>
      {environment && <EnvironmentBadge name={environment} isProtected={!!load.data?.rules.length} />}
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
