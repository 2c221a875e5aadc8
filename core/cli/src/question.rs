//! Questions at a terminal. `ssh -tt` and `docker exec -t` give a command a terminal at which nobody may sit.

use std::fs;
use std::io::{self, IsTerminal};

use cfgstore_client::{Error, ErrorKind};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// How long a question waits, unless an interactive shell has started the command.
const PATIENCE_SECS: i64 = 10;

/// Returns whether a question would reach a terminal.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Returns whether this command has a terminal to itself, and has not just inherited that of a script.
pub fn leads_terminal() -> bool {
    is_interactive() && crate::sys::leads_foreground_job()
}

/// Returns whether somebody may have typed this command. If a script is fed to a shell, its next line is no answer.
pub fn is_typed_at_shell() -> bool {
    let is_fed = || {
        rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > "yes\n".len() as u64)
            && is_child_of_interactive_shell() == Some(true)
    };
    leads_terminal() && !is_fed()
}

/// Fails unless the user agrees.
pub fn confirm(question: &str) -> Result<(), Error> {
    ask(question, false)
}

/// Fails unless the user agrees, or has done so with --yes.
pub fn confirm_unless(is_agreed: bool, question: &str) -> Result<(), Error> {
    match is_agreed {
        true => Ok(()),
        false if is_interactive() => confirm(question),
        false => Err(Error::new(
            cfgstore_client::ErrorKind::InvalidArgument,
            cfgstore_client::cause!("nothing was changed, because no terminal can confirm this")
                .hint("add --yes"),
        )),
    }
}

/// Fails if the user declines to go on despite a warning. With nobody there, the command goes on, as in a script.
pub fn confirm_warning(question: &str) -> Result<(), Error> {
    ask(question, true)
}

fn ask(question: &str, goes_on_alone: bool) -> Result<(), Error> {
    let is_attended = is_child_of_interactive_shell().unwrap_or(false);
    if !is_attended {
        let outcome = if goes_on_alone { "goes on" } else { "stops" };
        crate::stderr::say(&format!(
            "without an answer, this {outcome} in {PATIENCE_SECS} seconds"
        ));
    }
    // Scripts for `expect` wait for this end of the line, so it stays even where silence means yes.
    eprint!("{question} [y/N] ");
    let patience = Timespec {
        tv_sec: PATIENCE_SECS,
        tv_nsec: 0,
    };
    let is_silent =
        !is_attended && poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], Some(&patience)) == Ok(0);
    let answer = if is_silent {
        None
    } else {
        io::stdin().lines().next()
    };
    let agrees = match answer {
        Some(answer) => matches!(&*answer.unwrap_or_default().trim().to_lowercase(), "y" | "yes"),
        None => {
            eprintln!();
            goes_on_alone && is_silent
        }
    };
    agrees
        .then_some(())
        .ok_or_else(|| Error::new(ErrorKind::Canceled, "nothing is written"))
}

/// A shell is interactive if it was given neither a script nor a command.
fn is_child_of_interactive_shell() -> Option<bool> {
    let mut process = std::process::id();
    loop {
        process = cfgstore_os::parent_process(process)?;
        let command = fs::read_to_string(format!("/proc/{process}/cmdline")).ok()?;
        let mut words = command.split_terminator('\0');
        let program = words.next()?.rsplit('/').next()?;
        if !["sudo", "doas", "su", "runuser"].contains(&program) {
            let mut words = words.take_while(|it| !["--rcfile", "--init-file"].contains(it));
            let is_plain_option = |it: &str| it.starts_with("--") || it.starts_with('-') && !it.contains('c');
            return Some((program.ends_with("sh") || program == "nu") && words.all(is_plain_option));
        }
    }
}
