//! Which values this host's processes have. The server reads the same records, but cannot find a process without one.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::environment::Name;
use cfgstore_join::pb::UsageFinding;
use cfgstore_links::deployment::children;
use cfgstore_links::{Link, Process, Role, file};
use cfgstore_local::Source;
use cfgstore_os::data_dir::LINKED_PROCESSES;
use cfgstore_os::{clock_ticks_per_sec, lineage, process_start};
use cfgstore_usage::earlier::{self, Earlier};
use cfgstore_usage::wording::{describe, unknown};
use cfgstore_usage::{Cause, Fingerprint, Laggard, Survey, Tag, Values, goes_by_itself};
use serde_json::json;

use super::host_copy::with_source;
use super::links::{Examiner, Php, RunningCommand};

pub struct HostUsage {
    options: Options,
    folder: PathBuf,
    survey: Survey,
    /// Those that the server does not know.
    unlisted: Vec<Earlier>,
}

impl HostUsage {
    /// Returns `None` if this host has no server that keeps records.
    pub fn find(options: &Options, commands: &[RunningCommand]) -> Option<HostUsage> {
        let folder = with_source(options.clone(), |it| it.socket_dir())?;
        let age = |path: &Path| {
            Some(
                path.metadata()
                    .ok()?
                    .modified()
                    .ok()?
                    .elapsed()
                    .unwrap_or_default(),
            )
        };
        let files_age = age(&folder.join(LINKED_PROCESSES))?.min(age(&file::path()).unwrap_or(Duration::MAX));
        let mut survey = Survey::of(&folder);
        let mut unlisted = Vec::from_iter(
            commands
                .iter()
                .filter_map(|it| unrecorded(it, &survey, files_age)),
        );
        unlisted.retain(|it| !survey.earlier.contains(it));
        survey.earlier.extend(unlisted.clone());
        Some(HostUsage {
            options: options.clone(),
            folder,
            survey,
            unlisted,
        })
    }

    /// Tells the server of the commands that have no record.
    pub fn list_unrecorded(self) -> std::io::Result<()> {
        earlier::add(&self.folder, self.unlisted)
    }

    /// Compares the commands and caches of an environment with this host's copy.
    pub fn findings(&self, name: &Name, links: &[Link]) -> Vec<UsageFinding> {
        self.laggards(name, links)
            .iter()
            .map(|it| describe(name, it))
            .collect()
    }

    /// Returns those for which somebody must act.
    pub fn lasting_findings(&self, name: &Name, links: &[Link]) -> Vec<UsageFinding> {
        let lasting = self
            .laggards(name, links)
            .into_iter()
            .filter(|it| !goes_by_itself(it));
        lasting.map(|it| describe(name, &it)).collect()
    }

    fn laggards(&self, name: &Name, links: &[Link]) -> Vec<Laggard> {
        let read = |source: &mut Source| Some(source.environment(name).ok()?.0.fingerprint());
        let Some(fingerprint) = with_source(self.options.clone(), read).flatten() else {
            return Vec::new();
        };
        let own = links
            .iter()
            .filter(|it| environment_of(it).as_ref() == Some(name));
        self.survey.laggards(
            Values {
                tag: Tag::of(name),
                fingerprint,
            },
            own,
        )
    }

    /// Returns the processes that have any values of an environment, and keep them until somebody acts.
    pub fn lasting_holders(&self, name: &Name) -> Vec<UsageFinding> {
        let nothing = Values {
            tag: Tag::of(name),
            fingerprint: Fingerprint::UNKNOWN,
        };
        let is_lasting = |it: &&Laggard| it.cause() == Cause::OldValues && !goes_by_itself(it);
        let all = self.survey.laggards(nothing, []);
        all.iter()
            .filter(is_lasting)
            .map(|it| describe(name, it))
            .collect()
    }

    /// Returns those of the findings that the host's report lacks.
    pub fn unreported(self, name: &Name) -> Vec<UsageFinding> {
        let survey = Survey {
            earlier: self.unlisted,
            ..Survey::default()
        };
        let laggards = survey.laggards(
            Values {
                tag: Tag::of(name),
                fingerprint: Fingerprint::UNKNOWN,
            },
            [],
        );
        laggards.iter().map(|it| describe(name, it)).collect()
    }
}

pub fn environment_of(link: &Link) -> Option<Name> {
    link.environment().parse().ok()
}

/// A command that has the extension and is younger than the files has decided for itself, as for another `APP_ENV`.
fn unrecorded(command: &RunningCommand, survey: &Survey, files_age: Duration) -> Option<Earlier> {
    /// PHP has loaded its extensions by then.
    const START_TIME: Duration = Duration::from_secs(1);
    let (id, tag) = (command.id, Tag::of(&environment_of(&command.link)?));
    let identity = |path: &Path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let root = PathBuf::from(format!("/proc/{id}/root"));
    let links = file::path().canonicalize().ok()?;
    let is_in_container =
        root.exists() && identity(&root.join(links.strip_prefix("/").ok()?)) != identity(&links);
    if is_in_container || survey.has_record(id, tag) {
        return None;
    } else if command.role == Role::EnvRun {
        // The record of `env run` is an inherited descriptor, or belongs to an ancestor.
        let is_recorded = children(Path::new(&format!("/proc/{id}/fd")))
            .any(|it| it.read_link().is_ok_and(|file| file.ends_with(LINKED_PROCESSES)))
            || lineage(id).any(|it| survey.has_record(it, tag));
        let is_own = Process::with_id(id)?.run?.environment == command.link.environment();
        return Earlier::new(id, tag, command.role).filter(|_| is_own && !is_recorded);
    }
    let started_ms = process_start(id)? * 1_000 / clock_ticks_per_sec();
    let age = Duration::from_millis(cfgstore_mirror::boot_ms().saturating_sub(started_ms));
    (age > files_age || age > START_TIME && keeps_records(id) == Some(false))
        .then(|| Earlier::new(id, tag, command.role))?
}

/// Returns whether a process has loaded an extension that knows the file of the records, if this user may see that.
fn keeps_records(id: u32) -> Option<bool> {
    let maps = fs::read(format!("/proc/{id}/maps")).ok()?;
    let maps = String::from_utf8_lossy(&maps);
    let file = maps
        .lines()
        .find(|it| it.ends_with("/cfgstore.so"))
        .and_then(|it| fs::read(&it[it.find('/')?..]).ok());
    Some(file.is_some_and(|content| memchr::memmem::find(&content, LINKED_PROCESSES.as_bytes()).is_some()))
}

/// Returns this host's web servers and its command line.
pub fn php_of_host(examiner: Examiner, timeout: Duration) -> Vec<Php> {
    let mut programs = (examiner.servers)(None, timeout);
    programs.extend((examiner.command_line)("php".as_ref(), &[], timeout));
    programs
}

/// Names those of them that may run a link's site, but ignore links.
pub fn without_extension(programs: &[Php], link: &Link) -> Vec<UsageFinding> {
    let serving = programs.iter().filter(|it| it.may_run(link));
    let finding = |obstacle: &str| {
        let (cause, step) = obstacle.split_once("; ").unwrap_or((obstacle, "correct that"));
        unknown(
            "no_extension",
            format!(
                "{} may run on its own files, because {cause}",
                link.directory.display()
            ),
            &format!(
                "{step}. A pool of another site does not count once the link names its users with --unix-user"
            ),
        )
    };
    BTreeSet::from_iter(serving.filter_map(|it| it.obstacle.as_deref()))
        .into_iter()
        .map(finding)
        .collect()
}

pub fn to_json(finding: &UsageFinding) -> serde_json::Value {
    let UsageFinding {
        state,
        cause,
        message,
        next_step,
        processes,
    } = finding;
    json!({"state": state, "cause": cause, "message": message, "next_step": next_step, "processes": processes})
}
