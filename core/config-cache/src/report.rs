//! Tells `doctor` and `env explain` whether a Laravel application's configuration is cached in memory, and why not.
//!
//! Each build leaves a *record* in its unix user's folder in `/dev/shm`. This file reads the records that the caller
//! may see, and decides what they mean for one application. `wording` has the sentences.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_links::deployment::is_same_file;
use cfgstore_os::effective_user_id;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::folder::{RecordFolder, check_free_space_for_mirror, users_with_folder};
use crate::inputs::{InputFiles, MARKER_FILE};
use crate::record::{BuildOutcome, RecordHeader, RecordName};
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
    NotRequested { application: &'a Path },
    /// The only good build is from before the last edit of the dotenv file.
    OlderThanDotenv,
    /// The caller sees no record, but cannot look into the folders of other users.
    MaybeInOtherUsersFolder,
    /// No record exists. `is_requested` is false if nobody can tell whether `config:cache` has run.
    NoBuild { is_requested: bool },
}

/// The records that the caller can read.
#[derive(Default)]
pub struct CacheReports {
    records: Vec<RecordStatus>,
    storage_problems: Vec<StorageProblem>,
}

struct RecordStatus {
    /// The user in whose folder the record lies.
    user: u32,
    header: RecordHeader,
    report: CacheReport,
}

/// A problem that may explain a missing record, such as a full `/dev/shm`.
struct StorageProblem {
    /// The user whom it concerns, or `None` if it concerns all.
    user: Option<u32>,
    report: CacheReport,
}

impl CacheReports {
    /// Reads the folders of all users, as far as the caller may.
    pub fn read() -> CacheReports {
        let mut reports = CacheReports::default();
        if let Err(error) = check_free_space_for_mirror(0) {
            reports.add_storage_problem(None, "", &error);
        }
        for user in users_with_folder() {
            reports.read_folder(user);
        }
        reports
    }

    fn read_folder(&mut self, user: u32) {
        let owner_phrase = wording::user_phrase(user);
        let folder = match RecordFolder::open_for_user(user) {
            Ok(folder) => folder,
            Err(error @ Error::NotPrivate(_)) => {
                return self.add_storage_problem(Some(user), &owner_phrase, &error);
            }
            Err(_) => return,
        };

        for name in folder.list_records() {
            self.records
                .extend(read_record_status(&folder, &name, user, &owner_phrase));
        }
        if let Err(error) = folder.check_quota(0) {
            self.add_storage_problem(Some(user), &owner_phrase, &error);
        }
    }

    /// Adds a problem. `owner_phrase` is a phrase such as " for user shop", and is empty if the problem concerns all
    /// users.
    fn add_storage_problem(&mut self, user: Option<u32>, owner_phrase: &str, error: &Error) {
        let report = CacheFinding::Failed { error, output: "" }.report(owner_phrase);
        self.storage_problems.push(StorageProblem { user, report });
    }

    /// Returns the reports about an application's cache, and at least one. `application` is `None` if its directory is
    /// unknown, as when a whole pool or container has the environment.
    ///
    /// `site_users` are the unix users of the site. Only their records count, because any user can forge a record about
    /// any site in its own folder. If the set is empty, the records of all users count.
    pub fn for_application(
        &self,
        environment: &str,
        application: Option<&Path>,
        site_users: &BTreeSet<u32>,
    ) -> Vec<CacheReport> {
        // Caching is off if `config:cache` has left neither its marker file nor a real cache.
        // `try_exists` fails if the caller may not look into the folder, and nothing is concluded then.
        if let Some(application) = application
            && application.join(MARKER_FILE).try_exists().is_ok()
            && InputFiles::in_application(application, None)
                .read_versions()
                .is_none()
        {
            return vec![CacheFinding::NotRequested { application }.report("")];
        }

        let is_site_user = |user: u32| site_users.is_empty() || site_users.contains(&user);
        let belongs_to_application = |record: &&RecordStatus| {
            is_site_user(record.user)
                && record.header.environment == environment.trim_matches('/')
                && application.is_none_or(|directory| is_same_file(directory, &record.header.application))
        };
        let application_records = || self.records.iter().filter(belongs_to_application);

        // The best answer comes from the builds of the application's present files.
        let current = application_records().filter(|record| record.header.is_current());
        let mut reports = Vec::from_iter(current.map(|record| record.report.clone()));
        reports.sort_by(|one, other| one.text.cmp(&other.text));
        reports.dedup();
        if !reports.is_empty() {
            return reports;
        }

        // Without such a build, requests may still be using one from before the last edit of the dotenv file.
        if application_records()
            .any(|record| record.header.is_usable() && record.report.state == CacheState::Cached)
        {
            return vec![CacheFinding::OlderThanDotenv.report("")];
        }

        // Otherwise look for a reason why there is no record.
        let storage_problems = self
            .storage_problems
            .iter()
            .filter(|problem| problem.user.is_none_or(is_site_user));
        let reports = Vec::from_iter(storage_problems.map(|problem| problem.report.clone()));
        if !reports.is_empty() {
            return reports;
        }

        let has_unreadable_folders =
            effective_user_id() != 0 && users_with_folder().any(|user| user != effective_user_id());
        let finding = if has_unreadable_folders {
            CacheFinding::MaybeInOtherUsersFolder
        } else {
            CacheFinding::NoBuild {
                is_requested: application.is_some(),
            }
        };
        vec![finding.report("")]
    }
}

/// Reads one record, and says how its build has ended.
fn read_record_status(
    folder: &RecordFolder,
    name: &RecordName,
    user: u32,
    owner_phrase: &str,
) -> Option<RecordStatus> {
    let mut record = folder.read_record(name)?;
    let outcome = record.read_outcome(folder.is_building(name));
    let finding = match &outcome {
        Some(BuildOutcome::Built(_)) => CacheFinding::Cached,
        Some(BuildOutcome::Failed(error, output)) => CacheFinding::Failed { error, output },
        None => CacheFinding::Building,
    };
    Some(RecordStatus {
        user,
        header: record.header,
        report: finding.report(&wording::with_canary_phrase(owner_phrase, name.canaries > 0)),
    })
}
