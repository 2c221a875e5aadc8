//! Decides when a member takes a backup, runs the hook `--on-backup` that copies it elsewhere, and reports problems.
//!
//! A backup has a *kind*, which says why it was taken: by the schedule, after a change of the cluster's machines or
//! tokens, after another change of access, after a change of an environment's variables, or by a command. The files are the only lasting record, so
//! each decision starts from them.

mod copied;
mod files;
mod wording;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_backup::{
    ACCESS_BACKUP_KIND, Backup, StoreOverview, VARIABLES_BACKUP_KIND, WARNING_PREFIX, default_dir,
    list_backups, read_manifest,
};
use cfgstore_client::Message;
use cfgstore_common::IgnorePoison;
use cfgstore_join::{HOST_USER_PREFIX, now};
use cfgstore_os::data_dir::LOST_BACKUP_HOOK;
use cfgstore_server::{Context, NoData, is_store_unwritten};
use cfgstore_server_base::metrics::{Collector, Samples, catalog};
use cfgstore_server_base::supervisor::BackupState;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::flags::BackupFlags;
use crate::hooks::run_for_error;
use files::BackupFiles;
use wording::BackupProblem;

const LOG: &str = "cfgstore_server::backups";
/// The shortest pause between two rounds of a task.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);
const HOOK_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The wait between a change of variables and its backup. It lets one backup cover a series of changes, and bounds the
/// rate of such backups.
const VARIABLES_BACKUP_DELAY: Duration = Duration::from_secs(8);
const MANUAL: &str = "manual";
const SCHEDULED: &str = "scheduled";
const MEMBERSHIP: &str = "membership";
/// A backup of this kind was taken without a majority, so its data may be of any age.
const UNCONFIRMED: &str = "unconfirmed";

/// Changes with every write, and with every change of users, roles and notification rules, which has no revision.
#[derive(Clone, Copy, PartialEq)]
struct StoreVersion {
    revision: i64,
    auth_revision: u64,
    is_auth_enabled: bool,
    notifications_hash: u64,
}

/// The background tasks that take and copy one member's backups.
pub(crate) struct Backups {
    files: BackupFiles,
    /// The time between scheduled backups. If it is zero, only commands take backups.
    interval: Duration,
    /// The summary that the server's status and metrics show.
    state: watch::Sender<BackupState>,
    /// The present problem of each task that has one, by the task's name, such as `schedule` or `hook`.
    problems: Mutex<BTreeMap<&'static str, String>>,
    /// Held while a copy is recorded.
    copy_lock: tokio::sync::Mutex<()>,
}

/// Returns the directory from `--backup-dir`, or else from `CFGSTORE_BACKUP_DIR`. The packaged systemd unit sets the
/// variable instead of the flag, because `--config-file` would override the flag.
pub(crate) fn configured_dir(flags: &BackupFlags) -> Option<PathBuf> {
    let from_environment = std::env::var_os("CFGSTORE_BACKUP_DIR").map(PathBuf::from);
    std::path::absolute(flags.backup_dir.clone().or(from_environment)?).ok()
}

/// Replaces every character but printable ASCII with `?`, because a status can carry no others.
fn to_ascii(text: &str) -> String {
    text.replace(|character| !matches!(character, ' '..='~'), "?")
}

/// Returns the facts about this host that `cfgctl` needs before it lists or restores backups. `backups` is `None` on an
/// agent, which has no store.
pub(crate) async fn build_overview(
    flags: &BackupFlags,
    data_dir: &Path,
    backups: Option<&Backups>,
) -> StoreOverview {
    let mut overview = StoreOverview {
        data_dir: std::path::absolute(data_dir).unwrap_or_default(),
        backup_dir: configured_dir(flags).unwrap_or_else(|| default_dir(data_dir)),
        ..StoreOverview::default()
    };
    let Some(backups) = backups else { return overview };
    if backups.files.ctx.no_data.is_some() {
        let found = backups.run_blocking(|files| list_backups(&files.dir)).await;
        overview.orphan = found
            .unwrap_or_default()
            .into_iter()
            .next()
            .map(|newest| newest.file);
    }

    let member = &backups.files.ctx.member;
    let state = member.state();
    let members = member.members();
    overview.cluster_id = member.cluster_id();
    overview.revision = state.revision();
    overview.environments = state.environments().map(ToString::to_string).collect();
    let key = backups.files.ctx.backup_key(&state);
    overview.awaits_recovery_key = !key.seals_everything && !key.master.is_empty();

    // Each joined machine has a user, and those that are no members are application hosts.
    let joined = state
        .auth()
        .users()
        .filter_map(|(user, _)| user.strip_prefix(HOST_USER_PREFIX));
    let hosts = joined.filter(|name| members.iter().all(|member| member.name != *name));
    overview.hosts = hosts.map(str::to_owned).collect();
    overview.machines = cfgstore_server::known_machines(&state);

    let others = members
        .iter()
        .filter(|other| other.started && other.id != member.status().member_id);
    overview.other_members = others.map(|other| other.name.clone()).collect();

    overview.is_cut_off = !backups.is_confirmed_by_majority().await;
    let hashing = backups.run_blocking(|files| Ok(cfgstore_backup::kept_hash(&files.ctx.member.state())));
    overview.kept_hash = hashing.await.ok();
    if !overview.is_cut_off {
        overview.members = members
            .iter()
            .flat_map(|member| member.peer_urls.clone())
            .collect();
        let voters = members.into_iter().filter(|member| !member.is_learner);
        overview.voters = voters.flat_map(|voter| voter.peer_urls).collect();
    }
    overview
}

/// Returns when a backup was taken, in Unix seconds.
fn backup_time_secs(backup: &Backup) -> u64 {
    backup.time_ms as u64 / 1_000
}

fn backup_age(backup: &Backup) -> Duration {
    Duration::from_secs(now().saturating_sub(backup_time_secs(backup)))
}

impl Backups {
    pub fn new(flags: &BackupFlags, ctx: Arc<Context>, state: watch::Sender<BackupState>) -> Backups {
        // Backups are daily by default if the administrator has shown interest in them, or the member has joined a
        // cluster.
        let dir = configured_dir(flags);
        let is_wanted = dir.is_some() || flags.on_backup.is_some() || ctx.config.node.is_some();
        let default_interval = if is_wanted { DAY } else { Duration::ZERO };
        let interval = flags.backup_interval.unwrap_or(default_interval);

        let dir = dir.unwrap_or_else(|| default_dir(&ctx.config.data_dir));
        let keep = flags.backup_keep.into();
        let hook = flags
            .on_backup
            .clone()
            .filter(|command| !command.trim().is_empty());
        let copied_revision = copied::load(&ctx.config.data_dir, &format!("{:x}", ctx.member.cluster_id()));
        state.send_modify(|state| {
            state.copied_revision = copied_revision;
            state.is_enabled = !interval.is_zero();
            state.has_hook = hook.is_some();
        });
        Backups {
            files: BackupFiles {
                ctx,
                dir,
                keep,
                hook,
                saved_revision: Arc::default(),
                last_verified: Arc::default(),
            },
            interval,
            state,
            problems: Mutex::default(),
            copy_lock: Default::default(),
        }
    }

    /// Runs all tasks, and never returns. On an agent, which passes `None`, it only waits. So it does for a store that
    /// serves no data, whose backups would pass for those of the lost one.
    pub async fn run(backups: Option<&Backups>) -> Infallible {
        if let Some(backups) = backups
            && backups.files.ctx.no_data.is_none()
        {
            tokio::join!(
                backups.run_schedule(),
                backups.watch_variables(),
                backups.run_hook()
            );
        }
        std::future::pending().await
    }

    /// Takes a backup now, even without a majority. Returns the file, and whether its data is known to be current.
    pub async fn create_manual_backup(&self) -> Result<(PathBuf, bool), Message> {
        let is_confirmed = self.is_confirmed_by_majority().await;
        let kind = if is_confirmed { MANUAL } else { UNCONFIRMED };
        Ok((self.take_backup(kind).await?, is_confirmed))
    }

    /// Takes a backup, and returns its file. A store that seals its backups takes none without the key.
    async fn take_backup(&self, kind: &'static str) -> Result<PathBuf, Message> {
        let ctx = &self.files.ctx;
        if kind != UNCONFIRMED {
            ctx.obtain_backup_key().await;
        }
        let key = ctx.backup_key(&ctx.member.state());
        if key.seals_everything && key.master.is_empty() {
            return Err(BackupProblem::NoMasterKey.into_message());
        }
        self.run_blocking(|files| files.write_backup(kind)).await
    }

    /// Returns whether a majority confirms within a moment that this member has the current data.
    async fn is_confirmed_by_majority(&self) -> bool {
        timeout(2 * POLL_INTERVAL, self.files.ctx.member.ready())
            .await
            .is_ok()
    }

    /// Returns whether this is a single host whose store was never written. Such a store gets no automatic backup,
    /// because the empty backup would become the newest, and hide earlier ones with data.
    fn is_store_unused(&self) -> bool {
        self.files.ctx.config.node.is_none() && is_store_unwritten(&self.files.ctx.member.state())
    }

    /// Records that the backup with this file's name is on another machine.
    pub async fn confirm_copy(&self, file: &Path) -> Result<(), Message> {
        let backups = self.run_blocking(BackupFiles::list_backups).await?;
        let mut files = backups.into_iter().map(|backup| backup.file);
        let Some(own) = files.find(|own| own.file_name() == file.file_name()) else {
            return Err(BackupProblem::NotOfThisStore { dir: &self.files.dir }.into_message());
        };
        let revision = self.run_blocking(move |files| files.verify_backup(&own)).await?;
        self.record_copy(revision).await
    }

    /// Records that a backup with this revision is on another machine.
    async fn record_copy(&self, revision: i64) -> Result<(), Message> {
        // Both writers of the file use one temporary name.
        let _writing = self.copy_lock.lock().await;
        if revision > self.state.borrow().copied_revision {
            self.run_blocking(move |files| {
                copied::save(&files.ctx.config.data_dir, files.store_id(), revision)
            })
            .await?;
            self.state.send_modify(|state| state.copied_revision = revision);
        }
        Ok(())
    }

    /// Warns after a restore if the backed-up member had `--on-backup`, and this one has not. A restore does not bring
    /// back flags, so it leaves the file [`LOST_BACKUP_HOOK`]. The warning ends when the flag is set or the file is
    /// deleted.
    async fn report_lost_hook(&self) {
        let file = self.files.ctx.config.data_dir.join(LOST_BACKUP_HOOK);
        if self.files.hook.is_some() {
            let _ = std::fs::remove_file(file);
            return;
        }
        while file.exists() {
            self.set_problem(
                "hook",
                Some(BackupProblem::HookLost { file: &file }.into_message()),
            );
            sleep(POLL_INTERVAL).await;
        }
        self.set_problem("hook", None);
    }

    /// Takes the scheduled backups, and those after a change of access.
    async fn run_schedule(&self) {
        let mut delay = POLL_INTERVAL;
        let mut checked = None;
        while !self.interval.is_zero() {
            let started = Instant::now();
            let problem = self.back_up_if_due(&mut checked).await.err();
            // After a failure, the pause doubles. After a success, it is as long as the work was, so that backups take
            // at most half of the time, however often hosts join.
            delay = if problem.is_some() {
                2 * delay
            } else {
                started.elapsed()
            };
            delay = delay.clamp(POLL_INTERVAL, MAX_RETRY_DELAY);
            self.set_problem("schedule", problem);
            sleep(delay).await;
        }
    }

    /// Takes a backup if the interval has passed, or if the machines or the access differ from those in the newest
    /// backup. `checked` is the last version of the store that needed no backup. While the store stays at that version,
    /// the newest backup need not be read again.
    async fn back_up_if_due(&self, checked: &mut Option<StoreVersion>) -> Result<(), Message> {
        let backups = self.run_blocking(BackupFiles::list_backups).await?;
        let state = self.files.ctx.member.state();
        let version = Some(StoreVersion {
            revision: state.revision(),
            auth_revision: state.auth().revision(),
            is_auth_enabled: state.auth().is_enabled(),
            notifications_hash: cfgstore_backup::notifications_hash(&state),
        });
        let newest = backups.iter().find(|backup| backup.kind != UNCONFIRMED);
        self.state
            .send_modify(|state| state.newest = newest.map(backup_time_secs));

        let is_recent = |backup: &Backup| backup.kind == SCHEDULED && backup_age(backup) < self.interval;
        let is_due = !backups.iter().any(is_recent);
        if self.is_store_unused() || (!is_due && version == *checked) {
            return Ok(());
        }

        // Without a backup, the path is empty and fails to open. Like an unreadable backup, that counts as a change.
        let newest_file = newest.map(|backup| backup.file.clone()).unwrap_or_default();
        let needed_kind = self.run_blocking(move |files| {
            let saved = read_manifest(&newest_file, &files.ctx.master_keys());
            let current = files.build_manifest(&state)?;
            // A member that has just joined has not received the data yet.
            if current.keychain.is_some() && current.members.is_empty() {
                return Ok(None);
            }
            Ok(match saved {
                _ if is_due => Some(SCHEDULED),
                Some(saved) if saved.membership_hash == current.membership_hash => {
                    (saved.access_hash != current.access_hash).then_some(ACCESS_BACKUP_KIND)
                }
                _ => Some(MEMBERSHIP),
            })
        });
        let Some(kind) = needed_kind.await? else {
            *checked = version;
            return Ok(());
        };

        // Without a majority, the data may be stale, so the backup waits. That is a problem only once it is well
        // overdue.
        let is_overdue = |backup: &Backup| backup_age(backup).saturating_sub(self.interval) > MAX_RETRY_DELAY;
        if self.is_confirmed_by_majority().await {
            self.take_backup(kind).await?;
            self.state.send_modify(|state| state.newest = Some(now()));
        } else if newest.is_some_and(is_overdue) {
            return Err(BackupProblem::Overdue.into_message());
        }
        Ok(())
    }

    /// Takes a backup soon after variables have changed. It runs beside the schedule, so that its failures delay no
    /// other backup.
    async fn watch_variables(&self) {
        let mut delay = POLL_INTERVAL;
        while !self.interval.is_zero() {
            sleep(delay).await;
            let started = Instant::now();
            let problem = self.back_up_new_variables().await.err();
            // As in `run_schedule`, the pause is as long as the work, and doubles after a failure.
            let work_time = started.elapsed().saturating_sub(VARIABLES_BACKUP_DELAY);
            delay = if problem.is_some() { 2 * delay } else { work_time };
            delay = delay.clamp(POLL_INTERVAL, MAX_RETRY_DELAY);
            self.set_problem(VARIABLES_BACKUP_KIND, problem);
        }
    }

    /// Takes a backup after [`VARIABLES_BACKUP_DELAY`] if a variable is newer than the newest backup.
    async fn back_up_new_variables(&self) -> Result<(), Message> {
        let is_needed = |files: &BackupFiles| -> io::Result<bool> {
            if !files.has_new_variables() {
                return Ok(false);
            }
            // The schedule takes the first backup, and reports a directory that cannot be read.
            let backups = files.list_backups().unwrap_or_default();
            let Some(newest) = backups.iter().find(|backup| backup.kind != UNCONFIRMED) else {
                return Ok(false);
            };
            // After a start, `saved_revision` is 0, so the check above took every variable for new. Repeat the check
            // with the revision of the newest backup.
            files.load_saved_revision(&newest.file);
            Ok(files.has_new_variables())
        };
        if self.run_blocking(is_needed).await? {
            sleep(VARIABLES_BACKUP_DELAY).await;
            // Another backup may have saved the variables in the meantime.
            if self.is_confirmed_by_majority().await && self.run_blocking(is_needed).await? {
                self.take_backup(VARIABLES_BACKUP_KIND).await?;
            }
        }
        Ok(())
    }

    /// Gives the newest backup to the hook, until that succeeds. This is a task of its own, so that a slow hook delays
    /// no backup. The hook also runs after a restart, which may have interrupted it.
    async fn run_hook(&self) {
        self.report_lost_hook().await;
        let Some(hook) = &self.files.hook else { return };

        let mut last_copied = PathBuf::new();
        let mut delay = POLL_INTERVAL;
        loop {
            sleep(delay).await;
            let backups = self
                .run_blocking(BackupFiles::list_backups)
                .await
                .unwrap_or_default();
            let Some(Backup { file, .. }) = backups.first().filter(|newest| newest.file != last_copied)
            else {
                continue;
            };

            // The revision is read first, because the hook may move the file away. A backup that this member cannot read
            // is copied all the same, because the recovery key may open it.
            let backup = file.clone();
            let read = self
                .run_blocking(move |files| Ok(files.revision_of(&backup)))
                .await;
            let revision = read.and_then(|revision| {
                revision.map_err(|error| BackupProblem::CopyUnverified { error }.into_message())
            });
            let mut words = Vec::from_iter(hook.split_whitespace().map(str::to_owned));
            words.push(file.display().to_string());
            let failure = run_for_error(&words, HOOK_TIMEOUT).await.err();
            if failure.is_some() {
                delay = MAX_RETRY_DELAY.min(2 * delay);
            } else {
                last_copied = file.clone();
                delay = POLL_INTERVAL;
                let recorded = match revision {
                    Ok(revision) => self.record_copy(revision).await,
                    Err(problem) => Err(problem),
                };
                self.set_problem("copy", recorded.err());
            }
            self.state
                .send_modify(|state| state.hook_error = failure.as_deref().map(to_ascii));
            self.set_problem(
                "hook",
                failure.map(|cause| BackupProblem::HookFailed { cause }.into_message()),
            );
        }
    }

    /// Sets or clears the problem of one task, and logs it if it is new.
    fn set_problem(&self, source: &'static str, problem: Option<Message>) {
        let mut problems = self.problems.lock().ignore_poison();
        let previous = problems.remove(source);
        if let Some(problem) = problem {
            let problem = to_ascii(&format!("{WARNING_PREFIX}{problem}"));
            if previous.as_ref() != Some(&problem) {
                tracing::error!(target: LOG, "{problem}");
            }
            problems.insert(source, problem);
        }

        // Two tasks can report the same text, for example on a full disk. Show it once.
        let mut all = Vec::from_iter(problems.values().cloned());
        all.dedup();
        self.state.send_modify(|state| state.problems = all);
    }

    /// Runs blocking work on another thread, and words its failure.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&BackupFiles) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Message> {
        let files = self.files.clone();
        let done = tokio::task::spawn_blocking(move || work(&files)).await;
        done.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            BackupProblem::Disk {
                dir: &self.files.dir,
                error,
            }
            .into_message()
        })
    }
}

impl Collector for Backups {
    fn collect(&self, samples: &mut Samples) {
        let state = self.state.borrow().clone();
        if state.is_enabled && !self.is_store_unused() {
            let age = now().saturating_sub(state.newest.unwrap_or(0));
            samples.add(&catalog::BACKUP_AGE, &[], age);
        }
        let no_data = self.files.ctx.no_data;
        let awaits_restore = no_data.is_some_and(|reason| reason != NoData::AwaitsCluster);
        let problems = state.problems.len() + usize::from(awaits_restore);
        if state.is_enabled || problems > 0 {
            samples.add(&catalog::BACKUP_PROBLEMS, &[], problems);
        }
    }
}
