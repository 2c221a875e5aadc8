// The settings tab of an application.
import type { ProtectionRule } from "../../api";
import type { Bytes } from "../../lib/bytes";
import { href } from "../../state/router";
import { identity } from "../../state/session";
import { Notice } from "../../ui";
import { NoLogins } from "../access/authentication";
import type { Contents } from "../applications/contents";
import { prefixOf, titleOf } from "../applications/environments";
import { Environments } from "./environments";
import { People } from "./people";
import { Reveals } from "./reveals";

export function SettingsActions({ prefix }: { prefix: Bytes }) {
  return identity.value.root ? (
    <a class="button primary" href={href("access", { invite: titleOf(prefix) })}>
      Invite a colleague
    </a>
  ) : null;
}

export interface SettingsProps {
  contents: Contents;
  /** Those of the environments, or of an application without any. */
  prefixes: Bytes[];
  rules: ProtectionRule[];
}

export function Settings(props: SettingsProps) {
  const { root, auth_enabled } = identity.value;
  const declared = props.contents.declared.filter((each) => props.prefixes.includes(prefixOf(each))).map(({ name }) => name);
  return (
    <>
      <Environments {...props} />
      {!root && (
        <Notice>
          Only administrators see who has access, and change these settings. See <a href={href("access", { tab: "account" })}>your own permissions</a>.
        </Notice>
      )}
      {root && !auth_enabled && <NoLogins />}
      {root && auth_enabled && <People {...props} declared={declared} />}
      {root && declared.length > 0 && <Reveals environments={declared} />}
    </>
  );
}
