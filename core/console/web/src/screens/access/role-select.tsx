import { call } from "../../api";
import { roleLabel } from "../../lib/format";
import { useLoad } from "../../state/load";
import { ErrorNotice, Select } from "../../ui";

interface RoleSelectProps {
  label: string;
  value: string;
  onChange: (role: string) => void;
  offers: (role: string) => boolean;
  /** Roles that the server adds on first use. */
  ready?: string[];
  hint?: string;
  /** The text for no role. */
  none?: string;
}

export function RoleSelect({ offers, ready = [], none = "Choose a role", ...select }: RoleSelectProps) {
  const { data, error } = useLoad((signal) => call("auth/role/list", {}, { signal }), [], { live: false });
  // The role root exists even if nobody has added it.
  const offered = [...ready, ...(data?.roles ?? []), "root"].filter(offers);
  const roles = [...new Set(["", ...offered, select.value])];
  return (
    <>
      <Select options={roles.map((role) => [role, roleLabel(role) || none])} {...select} />
      <ErrorNotice error={error} />
    </>
  );
}
