//! Completion of commands, options, keys and the ids of change sets in bash, zsh and fish.
//!
//! A shell's script runs `cfgctl --complete SHELL BEFORE AFTER [REPLACED]` with the command line before and after
//! the cursor, and reads one candidate per line. clap_complete finds the candidates. Its own scripts are not used,
//! because they insert a candidate in bash without quoting, and split a word at `:` and `=`.

mod ids;
mod keys;
mod store;
mod words;

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::process::ExitCode;

use cfgstore_common::is_unprintable;
use cfgstore_process::Shell;
use clap::{Arg, Command, ValueEnum, ValueHint};
use clap_complete::engine::{self, ArgValueCompleter, CompletionCandidate, PathCompleter, ValueCompleter};

use words::CommandLine;

/// Returns the script that a shell loads to complete `cfgctl`.
pub fn script(shell: Shell) -> &'static str {
    match shell {
        Shell::Bash => include_str!("completion/bash.sh"),
        Shell::Zsh => include_str!("completion/script.zsh"),
        Shell::Fish => include_str!("completion/script.fish"),
    }
}

/// If a completion script has started this process, prints the candidates and returns the exit code.
pub fn complete_if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != "--complete" {
        return None;
    }

    let arguments: Result<Vec<_>, _> = arguments.map(OsString::into_string).collect();
    let ignore_case = false;
    if let Ok([shell, before, after, replaced @ ..]) = arguments.as_deref()
        && let Ok(shell) = Shell::from_str(shell, ignore_case)
    {
        let lines = list_candidates(shell, before, after, replaced.first().map_or("", String::as_str));
        // A shell that no longer reads needs no message.
        let _ = io::stdout().write_all(lines.concat().as_bytes());
    }
    Some(ExitCode::SUCCESS)
}

/// Returns the lines that the shell's script reads. `before` and `after` are the command line on either side of the
/// cursor, and `replaced` is the end of `before` that bash replaces with a candidate.
fn list_candidates(shell: Shell, before: &str, after: &str, replaced: &str) -> Vec<String> {
    let line = CommandLine::split(before);
    // The word at the cursor has a `$` or a backtick, so its final text is unknown.
    if line.has_expansion {
        return Vec::new();
    }

    let typed = line.words.last().map_or("", String::as_str);
    // Options after the cursor count too, because they may select the store.
    let all_words = CommandLine::split(&format!("{before}{after}")).words;
    let command = ids::add_id_completers(crate::arguments::command(), &all_words);
    let keys = ArgValueCompleter::new(move |typed: &OsStr| keys::complete(&all_words, typed));
    let found = engine::complete(
        &mut with_completers(command, &keys),
        line.words.iter().map(OsString::from).collect(),
        line.words.len() - 1,
        std::env::current_dir().ok().as_deref(),
    );

    let format = |candidate: &CompletionCandidate| {
        let value = candidate.get_value().to_str()?;
        let rest = value.strip_prefix(typed)?;
        // For an empty word, offer nothing that begins with a hyphen. Options would crowd out the keys, and a key with
        // a leading hyphen would be taken for an option.
        if (typed.is_empty() && value.starts_with('-')) || value.contains(is_unprintable) {
            return None;
        }
        Some(match shell {
            Shell::Bash => format!("{}\n", line.append_escaped(replaced, rest)?),
            Shell::Zsh | Shell::Fish => {
                let help = candidate.get_help().map(ToString::to_string).unwrap_or_default();
                format!("{value}\t{}\n", help.lines().next().unwrap_or_default())
            }
        })
    };
    found.unwrap_or_default().iter().filter_map(format).collect()
}

/// Attaches the completion of keys and files to the arguments of a command and its subcommands, by value name.
fn with_completers(command: Command, keys: &ArgValueCompleter) -> Command {
    let attach = |argument: Arg| {
        let name = match argument.get_value_names() {
            Some([name, ..]) if argument.get_action().takes_values() => name.to_string(),
            _ => return argument,
        };
        match name.as_str() {
            "KEY" | "PREFIX" | "PREFIX,…" | "PATTERN" => argument.add(keys.clone()),
            // These name keys only as positional arguments. As the values of options, they name things outside the
            // store.
            "PATH" | "SOURCE" | "TARGET" | "DESTINATION" if argument.is_positional() => {
                argument.add(keys.clone())
            }
            "CONTEXT" => argument.add(engine::ArgValueCandidates::new(|| {
                Vec::from_iter(crate::contexts::list_names().iter().map(CompletionCandidate::new))
            })),
            "VALUE" => argument.add(ArgValueCompleter::new(complete_file_after_at_sign)),
            "FILE" | "SOURCE" | "COMMAND" => argument.value_hint(ValueHint::AnyPath),
            _ => argument,
        }
    };
    command
        .mut_args(attach)
        .mut_subcommands(|command| with_completers(command, keys))
}

/// Completes the name of a file in a value of the form `@FILE`.
fn complete_file_after_at_sign(typed: &OsStr) -> Vec<CompletionCandidate> {
    let path = typed.to_str().and_then(|typed| typed.strip_prefix('@'));
    let files = path.map(|path| PathCompleter::any().complete(path.as_ref()));
    files
        .into_iter()
        .flatten()
        .map(|file| file.add_prefix("@"))
        .collect()
}
