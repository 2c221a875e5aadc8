//! The user's side of `cfgctl edit`: it runs the editor, and asks on the terminal what to do with the result.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_process::Child;

use crate::failure::Failure;
use crate::question::is_interactive;
use crate::signals::Signals;
use crate::sys;

/// The time in which an editor may save its recovery file after a signal.
const EDITOR_EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A command line for the shell, to which the file is appended.
pub struct Editor(OsString);

impl Editor {
    /// Returns the editor from `$VISUAL` or `$EDITOR`, or else `vi`.
    pub fn from_environment() -> Result<Editor, Failure> {
        let mut named = ["VISUAL", "EDITOR"].into_iter().filter_map(std::env::var_os);
        match named.find(|editor| !editor.is_empty()) {
            Some(editor) => Ok(Editor(editor)),
            None if io::stdin().is_terminal() => Ok(Editor("vi".into())),
            None => Err(Failure::invalid(
                cause!("there is no terminal for vi")
                    .hint("set $EDITOR, or use `cfgctl set` or `cfgctl put`"),
            )),
        }
    }

    /// Returns the shell command that opens `file`. As in git, the variable is a part of that command.
    fn command(&self, file: &Path) -> Command {
        // A shell between cfgctl and the editor would die of a Ctrl-C that the editor handles, and would not pass
        // signals on. So for a simple command such as `code --wait`, `exec` replaces the shell with the editor. That is
        // impossible for `TERM=xterm vi` or `cd /tmp; vi`, where `trap` makes the shell survive Ctrl-C instead.
        let text = self.0.to_string_lossy();
        let begins_with_program = text
            .split_whitespace()
            .next()
            .is_some_and(|first| !first.contains('='));
        let is_simple = begins_with_program && !text.contains([';', '&', '|', '(', '\n']);

        let mut script = OsString::from(if is_simple { "exec " } else { "trap : INT; " });
        script.push(&self.0);
        script.push(r#" "$@""#);
        let mut command = Command::new("/bin/sh");
        command.arg("-c").arg(script).arg("sh").arg(file);
        command
    }

    /// Runs the editor on the file, and waits for it. Returns `None` if it exits successfully, or the number of the
    /// signal that has interrupted the edit.
    pub async fn run(&self, file: &Path, signals: &mut Signals) -> Result<Option<libc::c_int>, Failure> {
        let failed = |why: String| Failure::new(&format!("the editor {:?} failed: {why}", self.0));
        let mut command = self.command(file);
        let mut child = Child::spawn(&mut command).map_err(|error| failed(error.to_string()))?;
        loop {
            tokio::select! {
                biased;
                // SIGINT is ignored, because the terminal sends it to the editor too. Any other signal is forwarded.
                signal = signals.next() => if signal != libc::SIGINT {
                    if let Some(process) = child.id() {
                        sys::send_signal(process, signal);
                    }
                    let _ = tokio::time::timeout(EDITOR_EXIT_TIMEOUT, child.wait()).await;
                    return Ok(Some(signal));
                },
                exit = child.wait() => return match exit {
                    Ok(status) if status.success() => Ok(None),
                    Ok(status) => Err(failed(status.to_string())),
                    Err(error) => Err(failed(error.to_string())),
                },
            }
        }
    }
}

/// The user's decision about an edit. `Keep` writes nothing, but leaves the draft on disk for later.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Write,
    Edit,
    Keep,
    Discard,
    /// The terminal is gone. A read may notice that before the signal arrives.
    HungUp,
}

/// Asks until the user types one of `answers` or its first letter. The empty word stands for a bare Enter. The end of
/// the input keeps the edit.
pub async fn prompt_for_answer(question: &str, answers: &[(&str, Answer)]) -> Answer {
    loop {
        // The terminal may have hung up.
        let _ = write!(io::stderr(), "{question} ");
        let (sender, line) = tokio::sync::oneshot::channel();
        // A read of stdin cannot be canceled, so it runs on a detached thread.
        std::thread::spawn(move || sender.send(io::stdin().lines().next()));
        let Ok(Some(Ok(line))) = line.await else {
            let _ = writeln!(io::stderr());
            return if is_interactive() {
                Answer::Keep
            } else {
                Answer::HungUp
            };
        };

        let line = line.trim().to_lowercase();
        let is_typed = |word: &str| word == line || word.get(..1) == Some(&line);
        if let Some((_, answer)) = answers.iter().find(|(word, _)| is_typed(word)) {
            return *answer;
        }
    }
}
