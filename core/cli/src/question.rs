//! Asks the user to confirm something at a terminal.
//!
//! A terminal does not prove that somebody is there: `ssh -tt` and `docker exec -t` give one to scripts too. So a
//! question waits without limit only if an interactive shell has started the command.

use std::fs;
use std::io::{self, IsTerminal};

use cfgstore_client::{Error, ErrorKind, cause};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// How long a question waits, unless an interactive shell has started the command.
const ANSWER_TIMEOUT_SECS: i64 = 10;
/// The same for a decision that takes thought. It has a limit too, because a restore holds locks while it asks.
const DECISION_TIMEOUT_SECS: i64 = 30 * 60;

/// Returns whether a question would reach a terminal.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Returns whether this command has a terminal to itself, and has not just inherited that of a script.
pub fn is_foreground_job_leader() -> bool {
    is_interactive() && crate::sys::leads_foreground_job()
}

/// Returns whether somebody may have typed this command, so that a question would get a real answer.
pub fn is_typed_at_shell() -> bool {
    is_foreground_job_leader() && !is_script_fed_to_shell()
}

/// Returns whether an interactive shell has more input waiting than an answer. A script was then pasted or piped into
/// it, and a question would take the script's next line as its answer.
fn is_script_fed_to_shell() -> bool {
    let waiting_bytes = rustix::io::ioctl_fionread(io::stdin());
    waiting_bytes.is_ok_and(|bytes| bytes > "yes\n".len() as u64)
        && is_child_of_interactive_shell() == Some(true)
}

/// Fails unless the user agrees, or has done so with --yes.
pub fn require_confirmation_unless(is_agreed: bool, question: &str) -> Result<(), Error> {
    if is_agreed {
        return Ok(());
    }
    if !is_interactive() {
        let message = cause!("nothing was changed, because no terminal can confirm this").hint("add --yes");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    require_confirmation(question)
}

/// Fails unless the user insists on a write whose warnings, which have been printed, predict harm.
pub fn require_insistence() -> Result<(), Error> {
    if !is_typed_at_shell() {
        let message = cause!("nothing is written, because this is probably a mistake")
            .hint("if it is meant, add --yes");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    require_confirmation("Write it?")
}

/// Fails unless the user agrees. No answer means no.
pub fn require_confirmation(question: &str) -> Result<(), Error> {
    let answer = ask(&format!("{question} [y/N]"), ANSWER_TIMEOUT_SECS);
    cancel_unless(matches!(answer.as_deref(), Some("y" | "yes")))
}

/// Like [`require_confirmation`], for a [decision](decide).
pub fn require_considered_confirmation(question: &str) -> Result<(), Error> {
    let is_agreed = decide(&format!("{question} [y/N]"), |answer| match answer {
        "y" | "yes" => Some(true),
        "" | "n" | "no" => Some(false),
        _ => None,
    });
    cancel_unless(is_agreed == Some(true))
}

fn cancel_unless(is_agreed: bool) -> Result<(), Error> {
    if !is_agreed {
        return Err(Error::new(ErrorKind::Canceled, "nothing is written"));
    }
    Ok(())
}

/// Leaves the user time to think, and asks until `parse` accepts the answer. Returns `None` if there is no answer.
pub fn decide<T>(question: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    loop {
        if let Some(choice) = parse(&ask(question, DECISION_TIMEOUT_SECS)?) {
            return Some(choice);
        }
    }
}

/// Returns the user's answer in lower case, or `None` if there is none.
fn ask(question: &str, timeout_secs: i64) -> Option<String> {
    let is_attended = is_child_of_interactive_shell().unwrap_or(false);
    if !is_attended {
        let limit = match timeout_secs {
            ..120 => format!("{timeout_secs} seconds"),
            _ => format!("{} minutes", timeout_secs / 60),
        };
        crate::stderr::say(&format!("without an answer, this stops in {limit}"));
    }
    eprint!("{question} ");

    let timeout = Timespec {
        tv_sec: timeout_secs,
        tv_nsec: 0,
    };
    // `poll` returns 0 if no input has arrived in time.
    let has_timed_out =
        !is_attended && poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], Some(&timeout)) == Ok(0);
    let answer = if has_timed_out {
        None
    } else {
        io::stdin().lines().next()
    };

    // Either nobody has answered, or the input has ended, as with Ctrl-D.
    if answer.is_none() {
        eprintln!();
    }
    Some(answer?.ok()?.trim().to_lowercase())
}

/// Returns whether the parent process is an interactive shell: one that was given neither a script nor a command.
/// Programs such as `sudo` are skipped. Returns `None` if `/proc` does not tell.
fn is_child_of_interactive_shell() -> Option<bool> {
    let mut process = std::process::id();
    loop {
        process = cfgstore_os::parent_process(process)?;
        let command = fs::read_to_string(format!("/proc/{process}/cmdline")).ok()?;
        let mut words = command.split_terminator('\0');
        let program = words.next()?.rsplit('/').next()?;
        if ["sudo", "doas", "su", "runuser"].contains(&program) {
            continue;
        }

        // The shell is interactive if all of its arguments are options, none of which contains `c`, as in `sh -ec
        // COMMAND`. The search ends at --rcfile, because the file name after it is no script.
        let mut arguments = words.take_while(|word| !["--rcfile", "--init-file"].contains(word));
        let is_plain_option =
            |word: &str| word.starts_with("--") || (word.starts_with('-') && !word.contains('c'));
        let is_shell = program.ends_with("sh") || program == "nu";
        return Some(is_shell && arguments.all(is_plain_option));
    }
}
