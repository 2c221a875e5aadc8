import { useState } from "preact/hooks";
import { locateFlag, mayBeFlag } from "../../api/flags";
import { openSealed } from "../../api/keyring";
import type { Bytes } from "../../lib/bytes";
import { isManaged, isSealed } from "../../lib/values";
import { draftByKey, isDeletion, removeFromDraft } from "../../state/draft";
import { useAction, useLoad } from "../../state/load";
import { info, mayWrite } from "../../state/session";
import { Button, Card, Empty, ErrorNotice, Loading, Notice } from "../../ui";
import { FlagEditor } from "../flags/editor";
import { type EditFormProps, focusOn } from "./edit-form";
import { KeyEditor } from "./key-editor";
import type { Subject } from "./subject";
import { StandingWarnings } from "./warnings";

const goToBar = () => focusOn(".draft-bar .primary");

/** A value that is being typed keeps the editor with which it began. */
function FlagOrSetting(props: EditFormProps) {
  const { key, stored } = props.subject;
  const locate = async (signal: AbortSignal) => ({ flag: await locateFlag(key, [undefined, props.start], signal) });
  const { data, error } = useLoad(locate, [key, !!stored], { live: false });
  if (data?.flag) return <FlagEditor {...props} name={data.flag.name} />;
  return data || error || !mayBeFlag(key, [undefined, undefined]) ? <KeyEditor {...props} /> : <Loading />;
}

/** Decides which value the editor starts from, and keeps a sealed one closed until the user asks for it. */
export function ValueTab({ subject, onDone = goToBar }: { subject: Subject; onDone?: () => void }) {
  const { key, stored, secret } = subject;
  const drafted = draftByKey.value.get(key);
  const source = drafted?.value ?? stored?.value;
  const [opened, setOpened] = useState<{ sealed: Bytes; plain: Bytes }>();
  const reveal = useAction(async (sealed: Bytes) => setOpened({ sealed, plain: await openSealed(key, sealed) }));
  const plain = opened?.sealed === source ? opened?.plain : undefined;
  const hasKeyring = info.value?.keyring;

  function content() {
    const editing = !!drafted?.edit;
    if (drafted && isDeletion(drafted)) {
      return (
        <Card>
          <Empty icon="key" title="Your draft deletes this key" actions={<Button onClick={() => removeFromDraft(key)}>Keep it</Button>} />
        </Card>
      );
    }
    if (!editing && !stored && !mayWrite(key)) {
      return (
        <Card>
          <Empty icon="key" title="No value">
            If the key was deleted, its history says when and by whom.
          </Empty>
        </Card>
      );
    }
    if (!editing && isManaged(source)) {
      return (
        <Card>
          <Empty icon="lock" title="This value is encrypted">
            It is a secret of an environment. To change it, run cfgctl env set.
          </Empty>
        </Card>
      );
    }
    if (!editing && (isSealed(source) ? plain === undefined : secret && !hasKeyring)) {
      const button = hasKeyring && source && <Button onClick={() => reveal.run(source)}>Reveal</Button>;
      return (
        <Card>
          <Empty
            icon="lock"
            title={isSealed(source) ? "This value is encrypted" : "This key takes only encrypted values"}
            actions={button}
          >
            {hasKeyring
              ? "cfgctl decrypts this value on your computer. The store never sees its plain text."
              : "This console has no keyring. To read or change the value, run cfgctl ui --keyring FILE."}
          </Empty>
          <ErrorNotice error={reveal.error} />
        </Card>
      );
    }
    const isSecret = secret || isSealed(source) || !!drafted?.secret;
    const onHide = plain === undefined ? undefined : () => setOpened(undefined);
    return <FlagOrSetting subject={{ ...subject, secret: isSecret }} start={plain ?? source} onDone={onDone} onHide={onHide} />;
  }
  return (
    <>
      {!!stored?.lease && <Notice>This key expires with its TTL or lease. Saving does not change when.</Notice>}
      <StandingWarnings name={key} value={stored?.value} />
      {content()}
    </>
  );
}
