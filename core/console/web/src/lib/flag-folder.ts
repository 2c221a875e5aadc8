/** As for cfgctl, the prefix may lack its last slash, or name the folder itself. */
export const folderOf = (prefix: string): string =>
  prefix.replace(/[^/]$/, "$&/").replace(/((^|\/)flags\/)?$/, "$2flags/");

/** Chooses the heading under which a list shows a key whose value it has not read. The server says what is a flag. */
export const isUnderFlags = (path: string): boolean => `/${path}`.slice(0, -1).includes("/flags/");
