//! Decides when a member takes a backup, runs the hook, and reports the state. The files are the only lasting record.

mod files;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_backup::{Backup, Overview, VARIABLES, WARNING_PREFIX, default_dir, unpack};
use cfgstore_common::IgnorePoison;
use cfgstore_join::{HOST_USER_PREFIX, now};
use cfgstore_os::Machine;
use cfgstore_os::data_dir::{LOST_BACKUP_HOOK, STARTED_EMPTY, set_mark};
use cfgstore_server::{BackupState, Collector, Context, Samples, catalog};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::flags::BackupFlags;
use crate::hooks::run_for_error;
use files::Files;

const LOG: &str = "cfgstore_server::backups";
const TICK: Duration = Duration::from_secs(2);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);
const HOOK_TIMEOUT: Duration = Duration::from_secs(1_800);
/// Lets one backup cover a series of changes, and bounds the rate of such backups.
const VARIABLES_DELAY: Duration = Duration::from_secs(8);
const MANUAL: &str = "manual";
const SCHEDULED: &str = "scheduled";
/// Taken without a majority, so its data may be of any age.
const UNCONFIRMED: &str = "unconfirmed";

pub(crate) struct Backups {
    files: Files,
    interval: Duration,
    state: watch::Sender<BackupState>,
    /// By their source.
    problems: Mutex<BTreeMap<&'static str, String>>,
}

/// The unit uses the variable, because older programs would refuse a flag, and --config-file would override it.
fn chosen_dir(flags: &BackupFlags) -> Option<PathBuf> {
    let of_unit = std::env::var_os("CFGSTORE_BACKUP_DIR").map(PathBuf::from);
    std::path::absolute(flags.backup_dir.clone().or(of_unit)?).ok()
}

/// A status carries only printable ASCII.
fn to_ascii(text: &str) -> String {
    text.replace(|c| !matches!(c, ' '..='~'), "?")
}

/// Answers the local call `backups`. An agent has no `backups`.
pub(crate) async fn overview(flags: &BackupFlags, data_dir: &Path, backups: Option<&Backups>) -> Overview {
    let mut overview = Overview {
        data_dir: std::path::absolute(data_dir).unwrap_or_default(),
        backup_dir: chosen_dir(flags).unwrap_or_else(|| default_dir(data_dir)),
        ..Overview::default()
    };
    if let Some(backups) = backups {
        let member = &backups.files.ctx.member;
        overview.orphan = backups.orphan().await.map(|it| it.file);
        let (state, members) = (member.state(), member.members());
        (overview.cluster_id, overview.revision) = (member.cluster_id(), state.revision());
        overview.environments = state.environments().map(ToString::to_string).collect();
        overview.variables = newest_variables(&state);
        overview.expects_backup = !backups.interval.is_zero() && backups.files.has_new_variables();
        overview.hosts = state
            .auth()
            .users()
            .filter_map(|it| Some(it.0.strip_prefix(HOST_USER_PREFIX)?.to_owned()))
            .collect();
        overview
            .hosts
            .retain(|name| members.iter().all(|it| it.name != *name));
        overview.machines = cfgstore_server::known_machines(&state);
        overview.lacks_backup_command = backups.files.hook.is_none();
        overview.is_cut_off = !backups.is_confirmed().await;
        if !overview.is_cut_off {
            overview.members = members.iter().flat_map(|it| it.peer_urls.clone()).collect();
            let voters = members.into_iter().filter(|it| !it.is_learner);
            overview.voters = voters.flat_map(|it| it.peer_urls).collect();
        }
    }
    overview
}

fn newest_variables(state: &cfgstore_store::State) -> Vec<(String, u64)> {
    const MAX_VARIABLES: usize = 1_000;
    let mut records = Vec::from_iter(state.environments().flat_map(|it| state.variables(it)));
    records.sort_by_key(|it| std::cmp::Reverse(it.mod_revision()));
    records
        .iter()
        .take(MAX_VARIABLES)
        .map(|it| {
            (
                String::from_utf8_lossy(it.key()).into_owned(),
                cfgstore_common::fnv1a(it.value()),
            )
        })
        .collect()
}

impl Backups {
    pub fn new(flags: &BackupFlags, ctx: Arc<Context>, state: watch::Sender<BackupState>) -> Backups {
        let (dir, keep) = (chosen_dir(flags), flags.backup_keep.into());
        let is_wanted = dir.is_some() || flags.on_backup.is_some() || ctx.config.node.is_some();
        let interval = flags.backup_interval.unwrap_or(DAY * u32::from(is_wanted));
        let dir = dir.unwrap_or_else(|| default_dir(&ctx.config.data_dir));
        let hook = flags.on_backup.clone().filter(|it| !it.trim().is_empty());
        state.send_modify(|state| (state.is_enabled, state.has_hook) = (!interval.is_zero(), hook.is_some()));
        Backups {
            files: Files {
                ctx,
                dir,
                keep,
                hook,
                saved_revision: Arc::default(),
            },
            interval,
            state,
            problems: Mutex::default(),
        }
    }

    pub async fn run(backups: Option<&Backups>) -> Infallible {
        if let Some(backups) = backups {
            tokio::join!(
                backups.report_lost_data(),
                backups.schedule(),
                backups.follow_variables(),
                backups.copy()
            );
        }
        std::future::pending().await
    }

    /// Takes a backup now, even without a majority. Returns the file, and whether its data is known to be current.
    pub async fn create(&self) -> Result<(PathBuf, bool), String> {
        let is_confirmed = self.is_confirmed().await;
        let kind = if is_confirmed { MANUAL } else { UNCONFIRMED };
        Ok((self.on_disk(|files| files.write(kind)).await?, is_confirmed))
    }

    async fn is_confirmed(&self) -> bool {
        timeout(2 * TICK, self.files.ctx.member.ready()).await.is_ok()
    }

    /// Nobody has used such a store, so a backup would only hide those that matter.
    fn is_unused(&self) -> bool {
        self.files.ctx.config.node.is_none() && self.files.ctx.member.state().revision() <= 1
    }

    async fn orphan(&self) -> Option<Backup> {
        self.on_disk(|files| Ok(files.orphan())).await.ok()?
    }

    /// Runs even if backups are off, because a member that has lost its directory starts as a single host.
    async fn report_lost_data(&self) {
        // Until a member has the data, it does not know the id of a restored cluster.
        self.files.ctx.member.ready().await;
        let mark = self.files.ctx.config.data_dir.join(STARTED_EMPTY);
        while let Some(Backup { store, .. }) = self.orphan().await {
            set_mark(&mark, true);
            let dir = self.files.dir.display();
            let problem = format!(
                "DATA MAY BE LOST: this store started empty, but {dir} has backups of an earlier one. If this was a \
                 member of a cluster that still works, use `cfgctl cluster remove NAME` there and join again. Otherwise \
                 run `cfgctl backup restore`, or move the files *-{store}-* away to dismiss this"
            );
            self.report("data", Some(problem));
            sleep(TICK).await;
        }
        set_mark(&mark, false);
        self.report("data", None);
    }

    /// A restore leaves the hook of the backup's member in a file, because settings are not restored.
    async fn report_lost_hook(&self) {
        let file = self.files.ctx.config.data_dir.join(LOST_BACKUP_HOOK);
        if self.files.hook.is_some() {
            return drop(std::fs::remove_file(file));
        }
        while file.exists() {
            let problem = format!(
                "none has left this machine since the restore, which lost the --on-backup command; set it again \
                 ({file:?} names its program), or do without it: `sudo rm {file:?}`"
            );
            self.report("hook", Some(Machine::this().fit(&problem)));
            sleep(TICK).await;
        }
        self.report("hook", None);
    }

    async fn schedule(&self) {
        let (mut delay, mut checked_revision) = (TICK, 0);
        while !self.interval.is_zero() {
            let started = Instant::now();
            let problem = self.take_if_due(&mut checked_revision).await.err();
            // However often hosts join, a large store spends at most half of its time on backups.
            delay = problem.as_ref().map_or(started.elapsed(), |_| 2 * delay);
            delay = delay.clamp(TICK, MAX_RETRY_DELAY);
            self.report("schedule", problem);
            sleep(delay).await;
        }
    }

    async fn take_if_due(&self, checked_revision: &mut i64) -> Result<(), String> {
        let (own, state) = (self.on_disk(Files::own).await?, self.files.ctx.member.state());
        let secs = |backup: &Backup| backup.time_ms as u64 / 1_000;
        let age = |backup: &Backup| Duration::from_secs(now().saturating_sub(secs(backup)));
        let newest = own.iter().find(|it| it.kind != UNCONFIRMED);
        self.state.send_modify(|state| state.newest = newest.map(secs));
        let is_recent = |it: &Backup| it.kind == SCHEDULED && age(it) < self.interval;
        let (is_due, revision) = (!own.iter().any(is_recent), state.revision());
        if self.is_unused() || (!is_due && revision == *checked_revision) {
            return Ok(());
        }
        let file = newest.map(|it| it.file.clone()).unwrap_or_default();
        let is_needed = self.on_disk(move |files| {
            let saved = File::open(file).and_then(|file| unpack(file, None));
            let current = files.manifest(&state)?;
            let has_changed = !saved.is_ok_and(|it| it.membership_hash == current.membership_hash);
            Ok((is_due || has_changed) && (current.keychain.is_none() || !current.members.is_empty()))
        });
        if !is_needed.await? {
            *checked_revision = revision;
        } else if self.is_confirmed().await {
            let kind = if is_due { SCHEDULED } else { "membership" };
            self.on_disk(|files| files.write(kind)).await?;
            self.state.send_modify(|state| state.newest = Some(now()));
        } else if newest.is_some_and(|it| age(it).saturating_sub(self.interval) > MAX_RETRY_DELAY) {
            return Err("one is overdue, because this member lags or has no leader; start the others".into());
        }
        Ok(())
    }

    /// Runs beside the schedule, so that its failures delay no other backup.
    async fn follow_variables(&self) {
        let mut delay = TICK;
        while !self.interval.is_zero() {
            sleep(delay).await;
            let started = Instant::now();
            let problem = self.save_new_variables().await.err();
            let worked = started.elapsed().saturating_sub(VARIABLES_DELAY);
            delay = problem.as_ref().map_or(worked, |_| 2 * delay);
            delay = delay.clamp(TICK, MAX_RETRY_DELAY);
            self.report(VARIABLES, problem);
        }
    }

    async fn save_new_variables(&self) -> Result<(), String> {
        let is_needed = |files: &Files| -> io::Result<bool> {
            if !files.has_new_variables() {
                return Ok(false);
            }
            // The schedule takes the first backup, and reports a directory that cannot be read.
            let own = files.own().unwrap_or_default();
            let Some(newest) = own.iter().find(|it| it.kind != UNCONFIRMED) else {
                return Ok(false);
            };
            files.recall(&newest.file);
            Ok(files.has_new_variables())
        };
        if self.on_disk(is_needed).await? {
            sleep(VARIABLES_DELAY).await;
            if self.is_confirmed().await && self.on_disk(is_needed).await? {
                self.on_disk(|files| files.write(VARIABLES)).await?;
            }
        }
        Ok(())
    }

    /// A slow hook delays no backup. It also runs after a restart, which may have interrupted it.
    async fn copy(&self) {
        let (mut copied, mut delay) = (PathBuf::new(), TICK);
        self.report_lost_hook().await;
        while let Some(hook) = &self.files.hook {
            sleep(delay).await;
            let own = self.on_disk(Files::own).await.unwrap_or_default();
            let Some(Backup { file, .. }) = own.first().filter(|it| it.file != copied) else {
                continue;
            };
            let mut words = Vec::from_iter(hook.split_whitespace().map(str::to_owned));
            words.push(file.display().to_string());
            let cause = run_for_error(&words, HOOK_TIMEOUT).await.err();
            match cause {
                Some(_) => delay = MAX_RETRY_DELAY.min(2 * delay),
                None => (copied, delay) = (file.clone(), TICK),
            }
            self.state
                .send_modify(|state| state.hook_error = cause.as_deref().map(to_ascii));
            let explain = |cause| format!("--on-backup failed ({cause}); try it as the server's user");
            self.report("hook", cause.map(explain));
        }
    }

    fn report(&self, source: &'static str, problem: Option<String>) {
        let mut problems = self.problems.lock().ignore_poison();
        let previous = problems.remove(source);
        if let Some(problem) = problem {
            let problem = to_ascii(&format!("{WARNING_PREFIX}{problem}"));
            if previous.as_ref() != Some(&problem) {
                tracing::error!(target: LOG, "{problem}");
            }
            problems.insert(source, problem);
        }
        // A full disk gives the schedule and the variables the same problem.
        let mut all = Vec::from_iter(problems.values().cloned());
        all.dedup();
        self.state.send_modify(|state| state.problems = all);
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let (files, dir) = (self.files.clone(), self.files.dir.display());
        let done = tokio::task::spawn_blocking(move || work(&files)).await;
        done.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
            let remedy = match error.kind() {
                io::ErrorKind::ReadOnlyFilesystem => {
                    "under systemd, add it to the unit's ReadWritePaths= (see docs/service.md)"
                }
                _ => "check its owner and free space",
            };
            format!("cannot back up to {dir}: {error}; {remedy}, or set --backup-dir")
        })
    }
}

impl Collector for Backups {
    fn collect(&self, samples: &mut Samples) {
        let state = self.state.borrow().clone();
        if state.is_enabled && !self.is_unused() {
            let age = now().saturating_sub(state.newest.unwrap_or(0));
            samples.add(&catalog::BACKUP_AGE, &[], age);
        }
        if state.is_enabled || !state.problems.is_empty() {
            samples.add(&catalog::BACKUP_PROBLEMS, &[], state.problems.len());
        }
    }
}
