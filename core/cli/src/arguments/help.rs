//! The layout of the top-level help. `-h` fits on a screen, and `--help` adds a summary of each command.

use clap::builder::Styles;
use clap::{Arg, Command};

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
    ("Set up a cluster", "cluster join leave token tls member"),
    ("Back up and migrate", "backup snapshot mirror migrate zookeeper"),
    (
        "Monitor and diagnose",
        "status doctor hosts metrics endpoint alarm",
    ),
    ("Maintenance", "stop lease compaction defrag move-leader"),
    ("Help", "help completion"),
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
  1   the key, user or role does not exist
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

/// Replaces clap's list of commands, which cannot have groups, and gives the global options their heading.
pub fn attach(program: Command) -> Command {
    let commands = heading("Commands");
    let options = heading(GLOBAL_OPTIONS);
    let examples = format!("{}{EXAMPLES}", heading("Examples"));
    let summaries = summaries(&program);
    program
        .mut_args(global_option)
        // Unlike the template, the text of `before-help` can differ between `-h` and `--help`.
        .help_template(format!(
            "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{commands}{{before-help}}{options}{{options}}{{after-help}}"
        ))
        .before_help(overview())
        .before_long_help(summaries)
        .after_help(format!("{examples}\n\n{MORE}"))
        .after_long_help(format!("{examples}\n\n{}{EXIT_CODES}", heading("Exit codes")))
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

/// Returns the list of commands for `-h`, with one line for each group.
fn overview() -> String {
    let style = *Styles::default().get_literal();
    let line =
        |(task, names): &(&str, &str)| format!("  {task:26}{style}{}{style:#}", names.replace(' ', ", "));
    Vec::from_iter(GROUPS.iter().map(line)).join("\n")
}

/// Returns the list of commands for `--help`. Scripts find the commands by their indentation of two spaces, and stop at
/// the first empty line. A group's title therefore has one space, and so has the line between two groups.
fn summaries(program: &Command) -> String {
    let style = *Styles::default().get_literal();
    let line = |name: &str| {
        // clap adds the command `help` later.
        let about = program.find_subcommand(name).and_then(Command::get_about);
        let about = about.map_or("Print the help of a command".to_owned(), ToString::to_string);
        format!("  {style}{name:13}{style:#}{about}")
    };
    let group = |(task, names): &(&str, &str)| {
        let lines = Vec::from_iter(names.split(' ').map(line));
        format!(" {}{}", heading(task), lines.join("\n"))
    };
    Vec::from_iter(GROUPS.iter().map(group)).join("\n \n")
}
