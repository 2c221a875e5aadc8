//! Runs the *builder*: the `php artisan config:cache` that produces Laravel's configuration for one set of variables.
//!
//! The builder runs the application's code in the background, where nobody watches it. So its time, its output and its
//! result are limited, and it dies with the supervisor, which is the process that calls [`run_builder`].

use std::fs::File;
use std::io::{self, PipeReader, Read, Seek};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use cfgstore_links::frameworks::laravel;
use rustix::fs::MemfdFlags;
use rustix::process::{self, Pid, Signal};

use crate::error::{Error, Result, to_system_error};
use crate::job::{BuildJob, BuildRole, BuilderInput, create_memory_file, to_stdin_file};
use crate::record::MAX_CONFIGURATION_MIB;

const BUILD_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_OUTPUT_BYTES: u64 = 64 << 10;

/// Runs the builder, and returns the serialized configuration. `output` receives the start of the builder's output.
pub fn run_builder(job: &BuildJob, output: &mut Vec<u8>) -> Result<Vec<u8>> {
    let cannot_run = to_system_error("run `php artisan config:cache`");
    // The builder writes its result into this anonymous file. It inherits the file, because the flags lack `CLOEXEC`.
    let mut result = create_memory_file(&[], MemfdFlags::empty()).map_err(&cannot_run)?;
    let command = builder_command(job, &result).map_err(&cannot_run)?;
    match run_with_timeout(command, BUILD_TIMEOUT, output).map_err(&cannot_run)? {
        None => return Err(Error::TimedOut(BUILD_TIMEOUT.as_secs())),
        Some(status) if !status.success() => return Err(Error::Failed(status.to_string())),
        Some(_) => {}
    }

    let max_bytes = MAX_CONFIGURATION_MIB << 20;
    let mut configuration = Vec::new();
    result.rewind().map_err(&cannot_run)?;
    let length = result
        .take(max_bytes + 1)
        .read_to_end(&mut configuration)
        .map_err(&cannot_run)?;
    if length == 0 {
        return Err(Error::NoResult);
    }
    if length as u64 > max_bytes {
        return Err(Error::TooLarge(MAX_CONFIGURATION_MIB));
    }
    Ok(configuration)
}

/// Prepares the builder, which inherits `result` and writes the configuration into it.
fn builder_command(job: &BuildJob, result: &File) -> io::Result<Command> {
    let input = BuilderInput {
        variables: job.variables.clone(),
        result: result.as_raw_fd(),
    };
    let mut command = Command::new(&job.php);
    BuildRole::Builder.apply_to_command(&mut command, &job.settings);
    command
        .args([laravel::CONSOLE, "config:cache"])
        .current_dir(&job.application)
        // The supervisor redacts secrets in the output, and would miss one that a narrow console has wrapped across
        // lines.
        .env("COLUMNS", "8000")
        // This variable names a path that is not on disk. So Laravel leaves its real cache alone, even if the builder
        // lacks the extension, and with it the stored variables.
        .envs(job.variables.get_key_value(laravel::CONFIG_CACHE_VARIABLE))
        .stdin(to_stdin_file(&input)?);
    Ok(command)
}

/// Runs a command, and collects its output. Returns `None` after the timeout. The command's children end with it.
fn run_with_timeout(
    mut command: Command,
    timeout: Duration,
    output: &mut Vec<u8>,
) -> io::Result<Option<ExitStatus>> {
    let (reader, writer) = io::pipe()?;
    // The pipe is non-blocking, so that the loop below can watch the deadline.
    rustix::io::ioctl_fionbio(&reader, true)?;
    command
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0);
    let supervisor = process::getpid();
    // SAFETY: the function makes only system calls.
    unsafe { command.pre_exec(move || kill_on_parent_exit(supervisor)) };
    let mut child = command.spawn()?;

    let deadline = Instant::now() + timeout;
    let mut status = None;
    while status.is_none() && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
        status = child.try_wait()?;
        drain_pipe(&reader, output);
    }

    // Kill the builder after a timeout, and any children that it has left in either case. The error is ignored, because
    // the group no longer exists if all its processes have ended.
    let _ = process::kill_process_group(Pid::from_child(&child), Signal::KILL);
    child.kill()?;
    child.wait()?;
    Ok(status)
}

/// Lets the kernel kill this process when the supervisor ends. An orphaned builder would have no timeout, and would not
/// count towards the limit on parallel builds.
fn kill_on_parent_exit(supervisor: Pid) -> io::Result<()> {
    process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // The supervisor may have ended before that call.
    if process::getppid() != Some(supervisor) {
        return Err(rustix::io::Errno::SRCH.into());
    }
    Ok(())
}

/// Empties the pipe, so that the builder never blocks on it. Only the start of the output is kept.
fn drain_pipe(pipe: &PipeReader, output: &mut Vec<u8>) {
    // The read ends with `WouldBlock` once the pipe is empty. The bytes before that are in `output` all the same.
    let _ = pipe.take(MAX_OUTPUT_BYTES).read_to_end(output);
    output.truncate(MAX_OUTPUT_BYTES as usize);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn a_hanging_builder_is_killed_with_its_children() {
        let (mut reader, writer) = io::pipe().unwrap();
        let mut command = shell("sleep 100000 | sleep 100000");
        command.stdin(writer);
        assert_eq!(
            run_with_timeout(command, Duration::from_millis(100), &mut Vec::new()).unwrap(),
            None
        );
        // The pipe ends only when the first `sleep` does.
        assert_eq!(reader.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn long_output_is_cut_and_does_not_block_the_builder() {
        let mut output = Vec::new();
        let status = run_with_timeout(
            shell("head -c 1000000 /dev/zero; exit 3"),
            BUILD_TIMEOUT,
            &mut output,
        )
        .unwrap();
        assert_eq!(status.unwrap().code(), Some(3));
        assert_eq!(output.len() as u64, MAX_OUTPUT_BYTES);
    }
}
