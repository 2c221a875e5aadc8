//! Names the command that was probably meant by a command line that does not parse.
//!
//! clap suggests commands by their spelling, which answers `undo` with `endpoint`. The table here goes by meaning.
//! Unlike an alias, a row only adds a hint to the error, so its words remain free for later commands.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Stands for the words of a row that applies if the command's own arguments are missing, surplus or malformed.
pub const WRONG_ARGUMENTS: &str = "*";

/// Each row has a command, the unknown words or options that may follow it, and the hints, one on each line. The empty
/// command is `cfgctl` itself.
#[rustfmt::skip]
pub const MISTAKES: &[(&str, &str, &str)] = &[
    ("", "undo revert restore reset",
        "`cfgctl rollback KEY --to REVISION` undoes a write, and `cfgctl history KEY` shows the revisions\n\
         `cfgctl change revert ID` undoes a published change set, and `cfgctl release withdraw ID` a running release\n\
         `cfgctl backup restore` brings back what the history no longer covers"),
    ("", "proposal proposals changeset changesets change-set pr review approve reject publish",
        "a proposal is a change set: `cfgctl change list` shows them, and `cfgctl change -h` what you can do with one"),
    ("", "propose", PROPOSE),
    ("", "envs environment environments var vars variable variables dotenv",
        "`cfgctl env list` shows the environments, and `cfgctl env -h` their commands"),
    ("", "secret secrets", SECRETS),
    ("", "run",
        "`cfgctl env run ENVIRONMENT -- PROGRAM` runs a program with an environment's variables\n\
         `cfgctl exec --env KEY -- PROGRAM` takes the variables from a key"),
    ("", "import",
        "`cfgctl env import ENVIRONMENT FILE` stores a .env file as an environment's variables\n\
         `cfgctl apply -f PATH` stores files as keys"),
    ("", "init setup", "the store needs no setup; `cfgctl env setup ENVIRONMENT DIR` moves an application's .env into it"),
    ("", "health check info ping diagnose", "`cfgctl doctor` checks this host, and `cfgctl cluster status` the cluster"),
    ("", "kv key show add create update",
        "`cfgctl ls` lists the keys, `cfgctl get KEY` reads one, and `cfgctl put KEY VALUE` writes one"),
    ("", "logs versions revisions", "`cfgctl history KEY` shows the changes of a key, and `cfgctl log` those of all keys"),
    ("", "feature features toggle", "`cfgctl flag list PREFIX` shows the feature flags, and `cfgctl flag -h` their commands"),
    ("", "logout", "`cfgctl context remove CONTEXT` forgets a login"),
    ("del", "--prefix --recursive -r", "`del` takes one key; `cfgctl apply -f EMPTY_DIR --prefix PREFIX --prune --overwrite` deletes many"),
    ("rollback", WRONG_ARGUMENTS,
        "`cfgctl history KEY` shows the revisions, and `cfgctl rollback KEY --to REVISION` restores one"),
    ("set", WRONG_ARGUMENTS,
        "`cfgctl set FIELD VALUE` changes one field, and `cfgctl env set ENVIRONMENT NAME=VALUE…` changes variables"),
    ("keys", WRONG_ARGUMENTS, NOT_THE_KEYRING),
    ("env", "history log logs audit blame",
        "each variable is a key: for shop/prod, `cfgctl log --prefix /shop/prod/env/` shows all changes, and \
         `cfgctl history /shop/prod/env/NAME` those of one variable"),
    ("env", "rollback undo revert restore",
        "each variable is a key: for shop/prod, `cfgctl history /shop/prod/env/NAME` shows the revisions, and \
         `cfgctl rollback /shop/prod/env/NAME --to REVISION` restores one"),
    ("env", "secret secrets reveal encrypt decrypt", SECRETS),
    ("env", "add put edit update", SET_VARIABLE),
    ("env", "init new migrate",
        "`cfgctl env setup ENVIRONMENT DIR` moves an application's .env, and `cfgctl env create ENVIRONMENT` starts empty"),
    ("env", "diff compare", "`cfgctl env list APPLICATION` shows an application's environments side by side"),
    ("env", "push load pull dump", "`cfgctl env import` stores a .env file, and `cfgctl env export` writes one"),
    ("env", "exec", "`cfgctl env run ENVIRONMENT -- PROGRAM` runs a program with the variables"),
    ("env setup", WRONG_ARGUMENTS, "the environment comes first, as in `cfgctl env setup shop/prod /var/www/shop`"),
    ("env link", WRONG_ARGUMENTS, "the environment comes first, as in `cfgctl env link shop/prod /var/www/shop`"),
    ("env import", WRONG_ARGUMENTS, "the environment comes first, as in `cfgctl env import shop/prod .env`"),
    ("env set", WRONG_ARGUMENTS, SET_VARIABLE),
    ("env get", WRONG_ARGUMENTS,
        "`cfgctl env get ENVIRONMENT NAME` prints one variable, and `cfgctl env list ENVIRONMENT` all of them"),
    ("env delete", WRONG_ARGUMENTS,
        "this command deletes a whole environment; `cfgctl env unset ENVIRONMENT NAME` deletes a variable"),
    ("flag", "on off toggle", "`cfgctl flag enable KEY` turns a flag on, and `cfgctl flag disable KEY` turns it off"),
    ("flag", "get show delete del rm remove history",
        "a flag is a key, so `cfgctl get KEY`, `cfgctl history KEY` and `cfgctl del KEY` work for it"),
    ("change", "create new add propose", PROPOSE),
    ("change", "merge apply", "`cfgctl change publish ID` writes the changes"),
    ("change", "undo rollback close cancel",
        "`cfgctl change discard ID` closes your open change set, and `cfgctl change revert ID` undoes a published one"),
    ("release", "stop undo revert",
        "`cfgctl release withdraw ID` rolls back a running release, and `cfgctl change revert ID` a finished one"),
    ("backup", "save now run", "`cfgctl backup create` makes a backup"),
    ("cluster", "join add", "run `cfgctl token create` on a member, and then `cfgctl join` on the new host"),
];

const PROPOSE: &str =
    "a write with --propose creates a change set, as in `cfgctl put KEY VALUE --propose --comment TEXT`";
const SECRETS: &str = "a secret is a variable: `cfgctl env set ENVIRONMENT NAME --secret` stores one, and \
    `cfgctl env list ENVIRONMENT --reveal` shows them";
const SET_VARIABLE: &str = "to add or change a variable, run `cfgctl env set ENVIRONMENT NAME=VALUE`";

/// For a user who has taken `keys` for the store's keys or an application's secrets.
pub const NOT_THE_KEYRING: &str = "this command manages a keyring; `cfgctl ls` lists the store's keys, and \
    `cfgctl env list` and `cfgctl env set` handle an application's secrets";

/// Returns the hints for the error that `program` has found in `words`. If the table knows the mistaken word, this also
/// removes clap's guesses from the error.
pub fn explain(program: Command, words: &[OsString], error: &mut Error) -> Option<&'static str> {
    if !error.use_stderr() {
        return None;
    }
    let path = recognized_command(program, words);
    let hints_for = |typed: &str| {
        let mut rows = MISTAKES.iter().filter(|(command, ..)| *command == path);
        let (.., hints) = rows.find(|(_, known, _)| known.split(' ').any(|word| word == typed))?;
        Some(*hints)
    };

    let culprit = culprit(error);
    if let Some(hints) = culprit.as_deref().and_then(hints_for) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Suggested);
        return Some(hints);
    }

    // For a wrong option, clap's own message says all that is needed.
    let is_about_option = culprit.is_some_and(|word| word.starts_with('-'));
    if is_about_option || error.kind() == ErrorKind::ArgumentConflict {
        return None;
    }
    hints_for(WRONG_ARGUMENTS)
}

/// Returns the command up to the mistake, such as `env delete` for `--json env rm a b`.
fn recognized_command(program: Command, words: &[OsString]) -> String {
    let matches = program
        .ignore_errors(true)
        .try_get_matches_from(words)
        .unwrap_or_default();
    let commands = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    Vec::from_iter(commands.map(|(name, _)| name)).join(" ")
}

/// Returns the one word, option or argument that the error is about.
fn culprit(error: &Error) -> Option<String> {
    match error
        .get(ContextKind::InvalidSubcommand)
        .or(error.get(ContextKind::InvalidArg))
    {
        Some(ContextValue::String(word)) => Some(word.clone()),
        _ => None,
    }
}
