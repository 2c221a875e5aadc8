//! Lets `cfgctl` accept the names of commands that people know from other tools, such as `rm` for `del`. The help does
//! not list them.

use clap::Command;

/// A command and its aliases. `*` stands for every command that has such a subcommand.
pub const ALIASES: &[(&str, &str)] = &[
    ("get", "cat read"),
    ("put", "write"),
    ("del", "rm delete remove"),
    ("cp", "copy"),
    ("mv", "move rename"),
    ("ls", "list"),
    ("search", "find"),
    ("ui", "console dashboard"),
    ("log", "audit"),
    ("flag", "flags"),
    ("release", "releases canary rollout"),
    ("change", "changes"),
    ("schema", "schemas"),
    ("keys", "keyring"),
    ("service", "services"),
    ("context", "contexts"),
    ("user", "users"),
    ("invite", "invitation invitations"),
    ("role", "roles"),
    ("token", "tokens"),
    ("member", "members"),
    ("backup", "backups"),
    ("compaction", "compact"),
    ("completion", "completions"),
    ("* list", "ls"),
    ("* remove", "rm del delete"),
    ("* delete", "rm del remove"),
    ("* get", "show"),
    ("* show", "get"),
    ("flag init", "create"),
    ("release status", "ls show"),
    ("release withdraw", "rollback abort cancel"),
    ("schema check", "validate"),
    ("user add", "create"),
    ("role add", "create"),
    ("lease timetolive", "ttl"),
];

/// Adds the aliases to all commands below `parent`, whose own path is `path`: empty, or with a space at its end.
pub fn attach(parent: Command, path: &str) -> Command {
    parent.mut_subcommands(|command| {
        let name = command.get_name();
        let own_path = format!("{path}{name}");
        let applies = |pattern: &str| match pattern.strip_prefix("* ") {
            Some(last) => !path.is_empty() && last == name,
            None => pattern == own_path,
        };
        let rows = ALIASES.iter().filter(|(pattern, _)| applies(pattern));
        let aliases = Vec::from_iter(rows.flat_map(|(_, aliases)| aliases.split(' ')));
        attach(command.aliases(aliases), &format!("{own_path} "))
    })
}
