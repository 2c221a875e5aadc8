//! Runs child processes without blocking the async runtime. It replaces `tokio::process`, whose process-wide socket
//! pair breaks in a forked child that closes its descriptors (see `lib.rs`).

use std::io;
use std::os::fd::OwnedFd;
use std::process::{self, Command, ExitStatus};

use signal_hook::consts::SIGCHLD;
use tokio::net::unix::pipe::{Receiver, Sender};

use crate::signal::Signal;

/// A child process. Dropping it kills the process if that still runs.
#[derive(Debug)]
pub struct Child {
    /// The child's standard input, if the command asked for a pipe.
    pub stdin: Option<Sender>,
    /// The child's standard output, if the command asked for a pipe.
    pub stdout: Option<Receiver>,
    /// The child's standard error, if the command asked for a pipe.
    pub stderr: Option<Receiver>,
    /// `None` only during `drop`.
    process: Option<process::Child>,
    /// Whether `wait` has collected the exit status.
    is_reaped: bool,
    /// SIGCHLD, which arrives when any child of this process exits.
    sigchld: Signal,
}

impl Child {
    /// Starts `command`. Call it inside a runtime.
    pub fn spawn(command: &mut Command) -> io::Result<Child> {
        // Listen before the child starts, so that its exit cannot be missed.
        let sigchld = Signal::new(SIGCHLD)?;
        let mut process = command.spawn()?;
        let stdin = process.stdin.take().map(OwnedFd::from);
        let stdout = process.stdout.take().map(OwnedFd::from);
        let stderr = process.stderr.take().map(OwnedFd::from);
        // The `Child` is built before its pipes are registered, so that a failure drops it and kills the process.
        let mut child = Child {
            stdin: None,
            stdout: None,
            stderr: None,
            process: Some(process),
            is_reaped: false,
            sigchld,
        };
        child.stdin = stdin.map(Sender::from_owned_fd).transpose()?;
        child.stdout = stdout.map(Receiver::from_owned_fd).transpose()?;
        child.stderr = stderr.map(Receiver::from_owned_fd).transpose()?;
        Ok(child)
    }

    /// Returns the process id, or `None` once the child is reaped and another process may have that id.
    pub fn id(&self) -> Option<u32> {
        if self.is_reaped {
            return None;
        }
        self.process.as_ref().map(process::Child::id)
    }

    /// Waits until the child exits. The call may be canceled and repeated.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(process) = &mut self.process
                && let Some(status) = process.try_wait()?
            {
                self.is_reaped = true;
                return Ok(status);
            }
            // The signal may be about another child, so the loop checks again.
            self.sigchld.recv().await;
        }
    }

    /// Sends SIGKILL and waits until the child exits.
    pub async fn kill(&mut self) -> io::Result<ExitStatus> {
        self.process.as_mut().map_or(Ok(()), process::Child::kill)?;
        self.wait().await
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take()
            && !self.is_reaped
        {
            let _ = process.kill();
            // A process that waits for a device can outlive SIGKILL for a long time, so another thread reaps it.
            let _ = std::thread::Builder::new().spawn(move || process.wait());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Stdio;
    use std::time::Duration;

    use tokio::io::AsyncWriteExt;
    use tokio::time::{sleep, timeout};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn the_exit_of_a_child_ends_the_wait() {
        let mut command = Command::new("sh");
        command.args(["-c", "read n; exit $n"]).stdin(Stdio::piped());
        let mut child = Child::spawn(&mut command).unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let both = async { tokio::join!(biased; child.wait(), stdin.write_all(b"7\n")) };
        let (status, _) = timeout(TIMEOUT, both).await.unwrap();
        assert_eq!((status.unwrap().code(), child.id()), (Some(7), None));
    }

    #[tokio::test]
    async fn a_dropped_child_is_killed_and_reaped() {
        let child = Child::spawn(Command::new("sleep").arg("600")).unwrap();
        let entry = format!("/proc/{}", child.id().unwrap());
        drop(child);
        let gone = async {
            while Path::new(&entry).exists() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, gone).await.unwrap();
    }
}
