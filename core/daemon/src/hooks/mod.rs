//! Local commands that run when keys change: `--on-change PREFIX=COMMAND ARG…`.
//!
//! Each hook watches its prefix, runs its [`command`] for each batch of changes and saves its [`position`].
//! Only this host's own flags define commands. No rule stored in the cluster can run one.

mod command;
mod position;
mod runs;
pub(crate) mod temporary;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{
    Address, Change, Client, ErrorKind, Options, Range, StoreRevision, Watch, WatchOptions,
};
use cfgstore_server_base::metrics::Registry;
use futures_util::FutureExt;
use tokio::task::JoinHandle;

use command::{Run, run};
pub(crate) use command::{run_for_error, run_silently};
use runs::Runs;

const LOG: &str = "cfgstore_server::hooks";
/// Maximum number of hooks per process.
pub const MAX_HOOKS: usize = 100;
/// Limits on the changes and value bytes in one run. A revision is never split.
const MAX_CHANGES: usize = 1_000;
const MAX_BYTES: usize = 1 << 20;
/// Bounds of the exponential backoff after a connection error or a failed run.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// Interval at which an idle hook updates its position.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of attempts for one batch before the hook skips it.
const MAX_RUNS: u32 = 5;

/// A command to run when keys with a prefix change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// The key prefix. An empty prefix matches every key.
    pub prefix: String,
    /// The program, which is searched in `PATH`, and its arguments. No shell is involved.
    pub command: Vec<String>,
    /// Time after which the command and its process group are killed.
    pub timeout: Duration,
    /// Whether the command also runs when the hook starts.
    pub runs_at_start: bool,
}

impl Hook {
    /// Reads `PREFIX=COMMAND ARG…`; arguments are separated by white space.
    pub fn parse(text: &str, timeout: Duration) -> Result<Hook, String> {
        let (prefix, command) = text
            .split_once('=')
            .ok_or_else(|| format!("{text:?} is not PREFIX=COMMAND, as in app/=/usr/local/bin/reload"))?;
        let command: Vec<String> = command.split_whitespace().map(str::to_owned).collect();
        if command.is_empty() {
            return Err(format!("{text:?} names no command after PREFIX="));
        }
        Ok(Hook {
            prefix: prefix.to_owned(),
            command,
            timeout,
            runs_at_start: false,
        })
    }
}

/// Running hooks. Dropping this stops them and kills any running command.
#[derive(Debug)]
pub struct Hooks(Vec<JoinHandle<()>>);

impl Hooks {
    /// Starts watching the store through the host's `socket`. A new hook starts with the next change, and an
    /// existing one resumes at the position saved in `data_dir`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Fails if the socket path is invalid.
    pub fn start(
        hooks: Vec<Hook>,
        socket: &Path,
        data_dir: &Path,
        registry: &Registry,
    ) -> Result<Hooks, cfgstore_client::Error> {
        let runs = Arc::new(Runs::of(&hooks));
        registry.register(&runs);
        let mut tasks = Hooks(Vec::new());
        for hook in hooks {
            let client = Client::new(Options {
                address: Address::Unix(socket.to_owned()),
                autostart: false,
                client_name: "cfgstored-on-change".to_owned(),
                ..Options::default()
            })?;
            let path = position::path(data_dir, &hook);
            let follower = Follower {
                hook,
                client,
                path,
                runs: runs.clone(),
            };
            tasks.0.push(tokio::spawn(follower.follow()));
        }
        Ok(tasks)
    }
}

impl Drop for Hooks {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

struct Follower {
    hook: Hook,
    client: Client,
    path: PathBuf,
    runs: Arc<Runs>,
}

impl Follower {
    async fn follow(self) {
        let mut pause = MIN_BACKOFF;
        let mut owes_first_run = self.hook.runs_at_start;
        loop {
            if let Err(error) = self.follow_once(&mut owes_first_run).await {
                tracing::warn!(target: LOG, prefix = %self.hook.prefix, %error, "on-change: cannot watch the store; it will be retried");
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    async fn follow_once(&self, owes_first_run: &mut bool) -> Result<(), cfgstore_client::Error> {
        let mut at = match position::load(&self.path) {
            Ok(known) => known,
            Err(error) => {
                let now = self.now().await?;
                if error.kind() == io::ErrorKind::NotFound {
                    position::save(&self.path, &now).await;
                } else {
                    tracing::warn!(target: LOG, path = %self.path.display(), %error, "on-change: the position cannot be read");
                    self.missed(&now).await;
                    *owes_first_run = false;
                }
                now
            }
        };
        if *owes_first_run {
            // A read needs a leader, without which the command would use up its attempts.
            let probe = Range::prefix(&self.hook.prefix).limit(1).keys_only();
            let revision = self.client.range(&probe).await?.revision;
            // The position stays, so that changes since the last run are still delivered.
            self.run_command(&[], true, revision).await;
            *owes_first_run = false;
        }
        loop {
            let options = WatchOptions::prefix(&self.hook.prefix)
                .from_revision(at.revision + 1)
                .of_cluster(at.cluster_id)
                .with_previous();
            let mut watch = self.client.watch(options)?;
            loop {
                let Ok(gathered) = tokio::time::timeout(POLL_INTERVAL, gather(&mut watch)).await else {
                    // Save the progress of an idle watch too. Otherwise the position could be compacted
                    // before the next start, and the hook would wrongly report missed changes.
                    let reached = watch.position() - 1;
                    if reached > at.revision {
                        at.revision = reached;
                        position::save(&self.path, &at).await;
                    }
                    continue;
                };
                match gathered {
                    Ok(changes) => {
                        at.revision = changes.last().map_or(at.revision, |change| change.revision);
                        self.run_command(&changes, false, at.revision).await;
                        position::save(&self.path, &at).await;
                    }
                    Err(error) if error.kind == ErrorKind::Compacted => {
                        // History was compacted or the store was replaced, so any key may have changed.
                        at = self.now().await?;
                        self.missed(&at).await;
                        break;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
    }

    async fn now(&self) -> Result<StoreRevision, cfgstore_client::Error> {
        let status = self.client.member_status().await?;
        Ok(StoreRevision {
            cluster_id: status.cluster_id,
            revision: status.revision,
        })
    }

    async fn missed(&self, at: &StoreRevision) {
        tracing::warn!(target: LOG, prefix = %self.hook.prefix, "on-change: changes may have been missed");
        self.run_command(&[], true, at.revision).await;
        position::save(&self.path, at).await;
    }

    /// Runs the command until it succeeds, at most [`MAX_RUNS`] times.
    async fn run_command(&self, changes: &[Change], missed: bool, revision: i64) {
        let input = command::input(&self.hook, changes.to_vec(), missed, revision).await;
        let invocation = Run {
            hook: &self.hook,
            input: &input,
            changes: changes.len(),
            missed,
            revision,
        };
        let mut pause = MIN_BACKOFF;
        for attempt in 1..=MAX_RUNS {
            let result = run(&invocation).await;
            self.runs.count(&self.hook, result.is_ok());
            match result {
                Ok(()) => return,
                Err(reason) if attempt == MAX_RUNS => {
                    tracing::error!(target: LOG, prefix = %self.hook.prefix, revision, %reason, "on-change: the command failed too often; skipping these changes");
                }
                Err(reason) => {
                    tracing::warn!(target: LOG, prefix = %self.hook.prefix, revision, %reason, "on-change: the command failed; it will be retried");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(MAX_BACKOFF);
                }
            }
        }
    }
}

/// Waits for changes and returns all that have arrived, up to the limits of one run. Cancel-safe.
async fn gather(watch: &mut Watch) -> Result<Vec<Change>, cfgstore_client::Error> {
    let mut changes = watch.next().await?.changes;
    let size = |changes: &[Change]| changes.iter().map(|change| change.value.len()).sum::<usize>();
    let mut bytes = size(&changes);
    while changes.len() < MAX_CHANGES
        && bytes < MAX_BYTES
        // The next call returns the error again.
        && let Some(Ok(more)) = watch.next().now_or_never()
    {
        bytes += size(&more.changes);
        changes.extend(more.changes);
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hooks_are_read() {
        let read = |text: &str| Hook::parse(text, Duration::from_secs(1));
        let hook = read("app/=systemctl  reload php8.2-fpm").unwrap();
        assert_eq!(hook.prefix, "app/");
        assert_eq!(hook.command, ["systemctl", "reload", "php8.2-fpm"]);
        assert_eq!(read("=env A=B").unwrap().command, ["env", "A=B"]);
        for text in ["", "app/", "app/=", "app/= "] {
            read(text).unwrap_err();
        }
    }
}
