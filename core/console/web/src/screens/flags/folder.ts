/** As for cfgctl, the prefix may lack its last slash, or name the folder itself. */
export const folderOf = (prefix: string): string =>
  prefix.replace(/[^/]$/, "$&/").replace(/((^|\/)flags\/)?$/, "$2flags/");
