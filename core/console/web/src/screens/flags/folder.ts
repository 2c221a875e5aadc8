/** As for cfgctl, the prefix may lack its last slash, or name the folder itself. */
export const folderOf = (prefix: string): string =>
  prefix.replace(/[^/]$/, "$&/").replace(/((^|\/)flags\/)?$/, "$2flags/");

/** Splits a key or path after its first folder of flags. */
export function splitFlag(key: string): { prefix: string; name: string } | undefined {
  const [, prefix, name] = /^((?:.*?\/)??flags\/)(.+)$/s.exec(key) ?? [];
  return prefix && name ? { prefix, name } : undefined;
}
