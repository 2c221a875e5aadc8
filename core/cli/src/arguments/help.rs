//! The layout of the help of `cfgctl` and `cfgctl env`. `cfgctl -h` fits on a screen and begins with the everyday
//! commands, and `--help` has a summary of each command.

use clap::builder::Styles;
use clap::{Arg, Command};

/// The commands with which `-h` begins, each with its purpose.
pub const EVERYDAY: &[(&str, &str)] = &[
    (
        "get, put, set, del",
        "Read a key, write it, change one field, delete it",
    ),
    ("ls, watch", "List the keys, follow their changes"),
    ("lock", "Run a program while holding a lock"),
    ("env setup", "Move an application's .env into the store"),
    ("env set, env list", "Change and show its variables and secrets"),
    ("env status", "See whether every process has the new values"),
    (
        "history, rollback",
        "See who changed a key, restore an earlier value",
    ),
    ("ui", "Open the web console"),
    (
        "doctor",
        "Find out what is wrong; run it before any status command",
    ),
];

/// The commands that undo something, each with the situation that it fits.
pub const WAYS_TO_UNDO: &[(&str, &str)] = &[
    ("rollback", "A write to a key, a variable or a prefix"),
    ("change revert", "A published change set (proposal)"),
    ("release withdraw", "A canary release that is still running"),
    ("backup restore", "A loss that the history no longer covers"),
];

/// Each visible command is in exactly one group.
pub const GROUPS: &[(&str, &str)] = &[
    ("Variables and secrets", "env keys redact"),
    ("Read and write keys", "get put set unset del edit cp mv"),
    ("Browse and watch", "ls tree search watch ui"),
    ("Files and promotion", "apply export compare promote"),
    (
        "History and rollback",
        "history log diff blame rollback retention",
    ),
    ("Feature flags, canaries", "flag release"),
    ("Approvals and validation", "change protect schema"),
    (
        "Programs and services",
        "exec entrypoint lock locks service notify",
    ),
    ("Login and permissions", "login context auth user invite role"),
    ("Set up a cluster", "cluster join leave start-fresh token member"),
    ("Back up and migrate", "backup snapshot mirror migrate zookeeper"),
    (
        "Monitor and diagnose",
        "status doctor hosts metrics endpoint alarm",
    ),
    ("Maintenance", "stop tls lease compaction defrag move-leader"),
    ("Help", "help completion"),
];

/// Each command of `env` is in exactly one group.
pub const ENV_GROUPS: &[(&str, &str)] = &[
    ("Move an application into the store", "setup clean import"),
    ("Read and change variables", "list get set unset override"),
    ("Check what applications get", "status forget explain"),
    (
        "Give variables to applications",
        "link unlink links admit run export",
    ),
    ("Manage environments", "create copy delete allow"),
    ("Control access to secrets", "grant revoke access"),
    ("Manage encryption keys", "recovery-key unlock rotate"),
    ("Help", "help"),
];

const GLOBAL_OPTIONS: &str = "Global options";

/// The ids of the global options that `-h` shows.
const COMMON_OPTIONS: [&str; 6] = [
    "endpoints",
    "data_dir",
    "context_name",
    "keyring",
    "timeout",
    "json",
];

const EXAMPLES: &str = r#"  cfgctl put /shop/database '{"host": "db1", "port": 5432}'
  cfgctl get /shop/database.host
  cfgctl ui"#;

const MORE: &str = "\
Run 'cfgctl COMMAND -h' for a command's options and examples.
Run 'cfgctl --help' for command summaries, TLS and login options and exit codes.";

const EXIT_CODES: &str = "  0   success
  1   something that the command names does not exist
  2   invalid request
  3   server unavailable, or timeout
  4   revision conflict, or the name is in use
  5   permission denied, or the login or certificate was rejected
  6   the write may have happened: check before you retry
  7   the lock was not acquired, or was lost
  8   --wait: the change is stored, but not all hosts have confirmed it
  9   the key is protected or frozen by a release, or approvals are missing
  10  any other error
  11  --follow: the release was rolled back
`diff`, `compare`, and `apply`, `rollback` and `promote` with --dry-run exit with 1 if there are differences.
`zookeeper import` exits with 8 if it has copied the tree, but the source is still changing.
`lock` with a command exits with the command's exit code (128 + the signal number if it was killed).
`exec` and `entrypoint` exit with the program's exit code, or with 127 if it is not found and 126 if it cannot run.
`ls`, `tree`, `search` and `service find` exit with 1 if they find nothing, and `doctor` if it finds a problem.";

/// Replaces clap's lists of commands, which cannot have groups, and gives the global options their heading.
pub fn attach(program: Command) -> Command {
    let examples = format!("{}{EXAMPLES}", heading("Examples"));
    let summaries = summaries(&program, GROUPS);
    program
        .mut_args(global_option)
        .mut_subcommand("env", group_env_commands)
        .help_template(template())
        .before_help(overview())
        .before_long_help(summaries)
        .after_help(MORE)
        .after_long_help(format!("{examples}\n\n{}{EXIT_CODES}", heading("Exit codes")))
}

fn group_env_commands(env: Command) -> Command {
    let summaries = summaries(&env, ENV_GROUPS);
    env.help_template(template()).before_help(summaries)
}

/// The commands are in `before-help`, whose text can differ between `-h` and `--help`, unlike that of a template.
fn template() -> String {
    let options = heading(GLOBAL_OPTIONS);
    format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{{before-help}}{options}{{options}}{{after-help}}")
}

/// Returns a line in the style of clap's own headings.
pub fn heading(text: &str) -> String {
    let style = *Styles::default().get_header();
    format!("{style}{text}:{style:#}\n")
}

fn global_option(option: Arg) -> Arg {
    let is_common = COMMON_OPTIONS.contains(&option.get_id().as_str());
    // A manual page describes an option that `-h` hides only if it has a long help.
    let long_help = option.get_long_help().or(option.get_help()).cloned();
    option
        .help_heading(GLOBAL_OPTIONS)
        .long_help(long_help.unwrap_or_default())
        .hide_short_help(!is_common)
}

/// Returns the commands for `-h`: the everyday ones, the ways to undo, and then one line for each group.
fn overview() -> String {
    let style = *Styles::default().get_literal();
    let purpose_line = |(names, purpose): &(&str, &str)| format!("  {style}{names:20}{style:#}{purpose}");
    let group_line =
        |(task, names): &(&str, &str)| format!("  {task:26}{style}{}{style:#}", names.replace(' ', ", "));

    let sections = [
        (
            "Everyday commands",
            Vec::from_iter(EVERYDAY.iter().map(purpose_line)),
        ),
        ("To undo", Vec::from_iter(WAYS_TO_UNDO.iter().map(purpose_line))),
        ("All commands", Vec::from_iter(GROUPS.iter().map(group_line))),
    ];
    sections
        .map(|(title, lines)| heading(title) + &lines.join("\n"))
        .join("\n\n")
}

/// Returns the list of commands with summaries. Scripts find the commands by their indentation of two spaces, and stop at
/// the first empty line. A group's title therefore has one space, and so has the line between two groups.
fn summaries(parent: &Command, groups: &[(&str, &str)]) -> String {
    let style = *Styles::default().get_literal();
    let line = |name: &str| {
        // clap adds the command `help` later.
        let about = parent.find_subcommand(name).and_then(Command::get_about);
        let about = about.map_or("Print the help of a command".to_owned(), ToString::to_string);
        format!("  {style}{name:13}{style:#}{about}")
    };
    let group = |(task, names): &(&str, &str)| {
        let lines = Vec::from_iter(names.split(' ').map(line));
        format!(" {}{}", heading(task), lines.join("\n"))
    };
    heading("Commands") + &Vec::from_iter(groups.iter().map(group)).join("\n \n")
}
