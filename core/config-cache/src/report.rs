//! Tells `doctor` and `env explain` whether a Laravel application's configuration is cached in memory, and why not.
//!
//! Each build leaves a *record* in its unix user's folder in `/dev/shm`. This file reads the records that the caller
//! may see, and decides what they mean for one application. `wording` has the sentences.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_links::deployment::is_same;
use cfgstore_os::effective_user_id;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::folder::{RecordFolder, check_room_for_mirror, users};
use crate::inputs::{Inputs, STAMP};
use crate::record::{BuildOutcome, Header, RecordName};
use crate::wording;

/// The state of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CacheState {
    /// Requests use it.
    Cached,
    /// It is being built, or no request has needed it yet.
    Pending,
    /// No `config:cache` has asked for it.
    Off,
    /// It cannot be built.
    Failed,
    /// It may belong to another user.
    Unknown,
}

/// The result for one cache, as it is shown to the user.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct CacheReport {
    /// Its state.
    pub state: CacheState,
    /// The description, which continues the words "Laravel's configuration is".
    pub text: String,
    /// The advice, if the user must act.
    pub hint: Option<String>,
}

/// The state of a cache as the records show it, before it is put into words.
pub(crate) enum CacheFinding<'a> {
    /// A build has succeeded.
    Cached,
    /// A build is running.
    Building,
    /// A build has failed or cannot start. `output` is the application's output, and may be empty.
    Failed { error: &'a Error, output: &'a str },
    /// No `config:cache` has run in the application.
    NotAskedFor { application: &'a Path },
    /// The only good build is from before the last edit of the dotenv file.
    OnlyBeforeEdit,
    /// The caller sees no record, but cannot look into the folders of other users.
    PerhapsOfOtherUser,
    /// No record exists. `is_asked_for` is false if nobody can tell whether `config:cache` has run.
    NoBuild { is_asked_for: bool },
}

/// The records that the caller can read.
#[derive(Default)]
pub struct CacheReports {
    records: Vec<ExaminedRecord>,
    obstacles: Vec<Obstacle>,
}

struct ExaminedRecord {
    /// The user in whose folder the record lies.
    user: u32,
    header: Header,
    report: CacheReport,
}

/// A problem that may explain a missing record, such as a full `/dev/shm`.
struct Obstacle {
    /// The user whom it concerns, or `None` if it concerns all.
    user: Option<u32>,
    report: CacheReport,
}

impl CacheReports {
    /// Reads the folders of all users, as far as the caller may.
    pub fn read() -> CacheReports {
        let mut reports = CacheReports::default();
        if let Err(error) = check_room_for_mirror(0) {
            reports.add_obstacle(None, "", &error);
        }
        for user in users() {
            reports.read_folder(user);
        }
        reports
    }

    fn read_folder(&mut self, user: u32) {
        let whose = wording::for_user(user);
        let folder = match RecordFolder::of(user) {
            Ok(folder) => folder,
            Err(error @ Error::NotPrivate(_)) => return self.add_obstacle(Some(user), &whose, &error),
            Err(_) => return,
        };

        for name in folder.names() {
            self.records.extend(examine(&folder, &name, user, &whose));
        }
        if let Err(error) = folder.check_share(0) {
            self.add_obstacle(Some(user), &whose, &error);
        }
    }

    /// Adds a problem. `whose` is a phrase such as " for user shop", and is empty if the problem concerns all users.
    fn add_obstacle(&mut self, user: Option<u32>, whose: &str, error: &Error) {
        let report = CacheFinding::Failed { error, output: "" }.report(whose);
        self.obstacles.push(Obstacle { user, report });
    }

    /// Returns the reports about an application's cache, and at least one. `application` is `None` if its directory is
    /// unknown, as when a whole pool or container has the environment.
    ///
    /// `site_users` are the unix users of the site. Only their records count, because any user can forge a record about
    /// any site in its own folder. If the set is empty, the records of all users count.
    pub fn about(
        &self,
        environment: &str,
        application: Option<&Path>,
        site_users: &BTreeSet<u32>,
    ) -> Vec<CacheReport> {
        // Caching is off if `config:cache` has left neither its stamp (an empty marker file) nor a real cache.
        // `try_exists` fails if the caller may not look into the folder, and nothing is concluded then.
        if let Some(application) = application
            && application.join(STAMP).try_exists().is_ok()
            && Inputs::of(application, None).versions().is_none()
        {
            return vec![CacheFinding::NotAskedFor { application }.report("")];
        }

        let is_of_site = |user: u32| site_users.is_empty() || site_users.contains(&user);
        let is_of_application = |record: &&ExaminedRecord| {
            is_of_site(record.user)
                && record.header.environment == environment.trim_matches('/')
                && application.is_none_or(|directory| is_same(directory, &record.header.application))
        };
        let own_records = || self.records.iter().filter(is_of_application);

        // The best answer comes from the builds of the application's present files.
        let current = own_records().filter(|record| record.header.is_current());
        let mut reports = Vec::from_iter(current.map(|record| record.report.clone()));
        reports.sort_by(|one, other| one.text.cmp(&other.text));
        reports.dedup();
        if !reports.is_empty() {
            return reports;
        }

        // Without such a build, requests may still be using one from before the last edit of the dotenv file.
        if own_records().any(|record| record.header.is_of_use() && record.report.state == CacheState::Cached)
        {
            return vec![CacheFinding::OnlyBeforeEdit.report("")];
        }

        // Otherwise look for a reason why there is no record.
        let obstacles = self
            .obstacles
            .iter()
            .filter(|obstacle| obstacle.user.is_none_or(is_of_site));
        let reports = Vec::from_iter(obstacles.map(|obstacle| obstacle.report.clone()));
        if !reports.is_empty() {
            return reports;
        }

        let has_closed_folders = effective_user_id() != 0 && users().any(|user| user != effective_user_id());
        let finding = if has_closed_folders {
            CacheFinding::PerhapsOfOtherUser
        } else {
            CacheFinding::NoBuild {
                is_asked_for: application.is_some(),
            }
        };
        vec![finding.report("")]
    }
}

/// Reads one record, and says how its build has ended.
fn examine(folder: &RecordFolder, name: &RecordName, user: u32, whose: &str) -> Option<ExaminedRecord> {
    let mut record = folder.read(name)?;
    let outcome = record.outcome(folder.is_building(name));
    let finding = match &outcome {
        Some(BuildOutcome::Built(_)) => CacheFinding::Cached,
        Some(BuildOutcome::Failed(error, output)) => CacheFinding::Failed { error, output },
        None => CacheFinding::Building,
    };
    Some(ExaminedRecord {
        user,
        header: record.header,
        report: finding.report(&wording::for_record(whose, name.canaries > 0)),
    })
}
