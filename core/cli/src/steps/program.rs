//! Runs a program with variables from the store, for `cfgctl exec` and `cfgctl env run`.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::future::poll_fn;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::task::Poll;
use std::time::Duration;

use cfgstore_client::{Client, Error, ErrorKind, Watch, WatchOptions, cause};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::restart::{ProcessVariables, supervise};
use crate::arguments::{Connection, Running};
use crate::failure::Failure;
use crate::login::TOKEN_VARIABLE;
use crate::output::Output;
use crate::value::to_line;
use crate::{stderr, sys};

/// How long to wait for further writes after a change, so that all of them cause only one restart.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(250);
/// The pause before a retry. Waiting for the next write would not do, because an outage or an outdated keyring can be
/// over without one.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often [`ProgramWithVariables::is_outdated`] is asked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The variables that hold a secret of `cfgctl`, or say where it is.
const CREDENTIAL_VARIABLES: [&str; 6] = [
    "CFGSTORE_PASSWORD",
    "CFGSTORE_PASSWORD_FILE",
    "CFGSTORE_KEY",
    "CFGSTORE_KEYRING",
    "CFGSTORE_JOIN_TOKEN",
    "CFGSTORE_JOIN_TOKEN_FILE",
];
/// Its value may be `NAME:PASSWORD`.
const USER_VARIABLE: &str = "CFGSTORE_USER";

/// A program to run, with everything that its starts need besides the variables from the store.
pub struct ProgramWithVariables<'a> {
    pub client: &'a Client,
    /// The command line, which is not empty, and the options for restarts.
    pub running: &'a Running,
    /// Further variables, which configure the cfgstore client inside the program, such as the location of its keyring.
    pub settings: Vec<(&'static str, OsString)>,
    /// This process's variables that the program must not inherit.
    pub withheld: Vec<OsString>,
    /// The keys whose changes may change the variables.
    pub watched: Vec<WatchOptions>,
    /// A callback that says whether the variables have changed since the last read, without a write of a watched key.
    pub is_outdated: &'a dyn Fn() -> bool,
    /// A callback that gets the program's variables before each start.
    pub starting: &'a dyn Fn(&ProcessVariables),
}

impl ProgramWithVariables<'_> {
    /// Replaces this process with the program. With --watch, it runs the program as a child instead, calls `read` after
    /// each change, and restarts the program if its variables differ. An error means that nothing was started.
    pub async fn run(
        &self,
        first: ProcessVariables,
        read: impl AsyncFn() -> Result<ProcessVariables, Failure>,
    ) -> io::Result<ExitCode> {
        let command = |environment: &ProcessVariables| {
            (self.starting)(environment);
            let mut command = Command::new(&self.running.command[0]);
            for name in &self.withheld {
                command.env_remove(name);
            }
            command.envs(self.settings.iter().cloned());
            withhold_credentials(&mut command);
            command.envs(
                environment
                    .iter()
                    .map(|(name, value)| (name, OsStr::from_bytes(value))),
            );
            command.args(&self.running.command[1..]);
            command
        };

        if !self.running.watch {
            // `exec` returns only if it fails.
            return Err(command(&first).exec());
        }
        let (sender, latest_variables) = watch::channel(first);
        let stop_timeout = Duration::from_millis(self.running.stop_timeout_ms);
        tokio::select! {
            never = watch_variables(self, read, &sender) => match never {},
            ended = supervise(command, latest_variables, stop_timeout) => ended.map(sys::exit_code),
        }
    }
}

/// Returns the variable that holds a keyring with the source `env:NAME`.
pub fn keyring_variable(connection: &Connection) -> Option<OsString> {
    Some(
        connection
            .keyring
            .as_ref()?
            .to_str()?
            .strip_prefix("env:")?
            .into(),
    )
}

/// Keeps the credentials of `cfgctl` from a program, which often has far fewer rights.
///
/// The user's name, the certificate and an empty token stay. So a client inside the program fails, instead of working
/// without a login or using another store.
fn withhold_credentials(command: &mut Command) {
    for name in CREDENTIAL_VARIABLES {
        command.env_remove(name);
    }
    if std::env::var_os(TOKEN_VARIABLE).is_some() {
        command.env(TOKEN_VARIABLE, "");
    }
    if let Some(user) = std::env::var_os(USER_VARIABLE)
        && let Some(colon) = user.as_bytes().iter().position(|&byte| byte == b':')
    {
        command.env(USER_VARIABLE, OsStr::from_bytes(&user.as_bytes()[..colon]));
    }
}

/// Reports a failed start, and returns a shell's exit code for it.
pub fn report_failed_start(program: &OsStr, error: &io::Error, output: &Output) -> ExitCode {
    let program = to_line(program.as_bytes());
    Failure::invalid(cause!("cannot run {program}: {error}")).report(output.is_json());
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound {
        127
    } else {
        126
    })
}

/// Keeps sending the program's new variables, and retries after each error. An error that repeats is reported once.
async fn watch_variables(
    program: &ProgramWithVariables<'_>,
    read: impl AsyncFn() -> Result<ProcessVariables, Failure>,
    sender: &watch::Sender<ProcessVariables>,
) -> Infallible {
    let mut last_error = String::new();
    loop {
        let ended = watch_until_error(program, &read, sender, &mut last_error).await;
        if let Err(failure) = ended
            && last_error != failure.message()
        {
            failure.message().clone_into(&mut last_error);
            stderr::say(&format!(
                "warning: the program keeps its variables for now: {last_error}"
            ));
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Watches the keys, and sends the variables after each change. A successful read clears the `last_error`.
/// Returns `Ok` if the watches must merely be opened again.
async fn watch_until_error(
    program: &ProgramWithVariables<'_>,
    read: &impl AsyncFn() -> Result<ProcessVariables, Failure>,
    sender: &watch::Sender<ProcessVariables>,
    last_error: &mut String,
) -> Result<(), Failure> {
    // The watches are opened before the first read, so no change is lost between them.
    let mut watches = Vec::new();
    for options in &program.watched {
        let mut watch = program.client.watch(options.clone())?;
        watch.opened().await?;
        watches.push(watch);
    }

    loop {
        let newest = read().await?;
        if *sender.borrow() != newest {
            sender.send_replace(newest);
        }
        last_error.clear();

        match until_outdated(program, &mut watches).await {
            // After a restore or a compaction, the next round reads the current state.
            Err(error) if error.kind == ErrorKind::Compacted => return Ok(()),
            changed => changed?,
        }

        // Wait a moment for further writes, so that they cause only one restart.
        let deadline = Instant::now() + DEBOUNCE_DELAY;
        while Instant::now() < deadline
            && let Ok(Ok(())) = timeout_at(deadline, next_change(&mut watches)).await
        {}
    }
}

/// Waits for an event of any of the watches, or until the variables have changed without one.
async fn until_outdated(program: &ProgramWithVariables<'_>, watches: &mut [Watch]) -> Result<(), Error> {
    loop {
        if let Ok(changed) = timeout(POLL_INTERVAL, next_change(watches)).await {
            return changed;
        }
        if (program.is_outdated)() {
            return Ok(());
        }
    }
}

/// Waits for an event of any of the watches.
async fn next_change(watches: &mut [Watch]) -> Result<(), Error> {
    poll_fn(|context| {
        let mut polls = watches
            .iter_mut()
            .map(|watch| watch.poll_next(context).map_ok(drop));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}
