//! Keeps a new store from passing for an empty one, where it may have taken the place of a store with data.
//!
//! Programs would read their defaults there, and take locks that other machines hold. So such a store serves no data
//! until a restore, a join or `cfgctl start-fresh` replaces it. Each of those also sets its marker files aside.
//!
//! The decision is made once, and is on disk before the store's log is. So neither a crash nor a later change of the
//! backups or the flags undoes it.

use std::io::{self, ErrorKind};
use std::path::Path;

use cfgstore_client::{ErrorCode, Message, cause, trust};
use cfgstore_os::data_dir::{self, AWAITS_CLUSTER, FRESH_START, LEFT, STARTED_EMPTY};
use cfgstore_replica::Bootstrap;
use cfgstore_server_base::errors;
use cfgstore_server_base::start_error::StartError;
use cfgstore_store::State;
use cfgstore_vocabulary::{Finding, Topic, Warning};
use tonic::{Code, Status};

use crate::config::Config;

/// Why a store serves no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoData {
    /// The host has had another store.
    StartedEmpty {
        /// Whether flags choose the member's cluster, which changes the commands that restore it.
        is_manual_cluster: bool,
    },
    /// The directory of the backups cannot be read, so the host may have had another store.
    UnreadableBackups,
    /// The store was created with `--require-membership`.
    AwaitsCluster,
}

/// What is known when a store is about to be created.
#[derive(Clone, Copy)]
struct Creation {
    may_have_backups: bool,
    /// The server has `--require-membership`, and no cluster.
    lacks_cluster: bool,
    /// The member gets its data from a running cluster.
    is_joining: bool,
    has_left: bool,
    is_fresh_start: bool,
}

impl Creation {
    /// Returns the marker file that the store gets, if it must serve no data.
    fn marker(self) -> Option<&'static str> {
        if self.is_joining || self.is_fresh_start {
            return None;
        }
        // After `cfgctl leave`, the backups are those of the former cluster.
        if self.may_have_backups && !self.has_left {
            return Some(STARTED_EMPTY);
        }
        self.lacks_cluster.then_some(AWAITS_CLUSTER)
    }
}

/// Makes the decision, if the member that is about to open will create a store. The data directory must be locked.
pub(crate) fn decide_for_new_store(config: &Config) -> Result<(), StartError> {
    let dir = &config.data_dir;
    if data_dir::has_log(dir) {
        return Ok(());
    }

    let creation = Creation {
        may_have_backups: has_backups(config).unwrap_or(true),
        lacks_cluster: config.require_membership && config.peer_urls.is_empty(),
        is_joining: matches!(config.bootstrap, Bootstrap::Existing { .. }),
        has_left: dir.join(LEFT).exists(),
        is_fresh_start: dir.join(FRESH_START).exists(),
    };
    let Some(marker) = creation.marker() else {
        return Ok(());
    };
    cfgstore_os::replace_file(&dir.join(marker), b"", 0o600).map_err(|error| {
        StartError::config(
            "--data-dir",
            format!("cannot write to {}: {error}", dir.display()),
        )
    })
}

/// Returns whether the directory of the backups has one, of any format and date.
fn has_backups(config: &Config) -> io::Result<bool> {
    let dir = match &config.backup_dir {
        Some(dir) => dir.clone(),
        None => data_dir::default_backup_dir(&config.data_dir),
    };
    // Below /tmp, any user could have created the directory.
    if trust::check(&dir).is_err() {
        return Ok(false);
    }

    let entries = match dir.read_dir() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(false);
        }
        entries => entries?,
    };
    for entry in entries {
        if is_backup(&entry?.path()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A backup's name goes on with its time after the prefix.
fn is_backup(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let time = name.strip_prefix("cfgstore-").unwrap_or_default();
    time.starts_with(|first: char| first.is_ascii_digit()) && trust::check(file).is_ok()
}

impl NoData {
    /// Reads the decision for a store that has just opened, and removes the marker files that have served their purpose.
    pub(crate) fn read(config: &Config, state: &State) -> Option<NoData> {
        let has_file = |name| config.data_dir.join(name).exists();
        let remove = |name| data_dir::set_marker_file(&config.data_dir.join(name), false);

        // If this store is lost in its turn, they must not excuse the next one.
        remove(LEFT);
        remove(FRESH_START);
        // A store with content cannot pass for an empty one. Its log may have been put back.
        let has_content =
            state.revision() > 1 || !state.ancestors().is_empty() || state.auth().users().next().is_some();
        if has_content {
            remove(STARTED_EMPTY);
            remove(AWAITS_CLUSTER);
            return None;
        }

        let has_cluster = !config.peer_urls.is_empty();
        if has_file(STARTED_EMPTY) && has_backups(config).is_err() {
            return Some(NoData::UnreadableBackups);
        }
        if has_file(STARTED_EMPTY) {
            let is_manual_cluster = has_cluster && config.node.is_none();
            return Some(NoData::StartedEmpty { is_manual_cluster });
        }
        if has_cluster {
            remove(AWAITS_CLUSTER);
            return None;
        }
        has_file(AWAITS_CLUSTER).then_some(NoData::AwaitsCluster)
    }

    /// Says what has happened, and names the commands. Anybody may ask, so it has no path or address.
    pub fn message(self) -> Message {
        let (reason, hint) = match self {
            NoData::StartedEmpty {
                is_manual_cluster: false,
            } => (
                "it started empty in place of an earlier one",
                "run `cfgctl backup restore`, with --recovery-key FILE if you have saved that key. If its cluster still \
                 works, instead run `cfgctl cluster remove NAME` on another member, and `cfgctl join` here. To begin \
                 without the data, run `cfgctl start-fresh`",
            ),
            NoData::StartedEmpty {
                is_manual_cluster: true,
            } => (
                "it started empty in place of an earlier one",
                "restore a backup on each member with `cfgctl snapshot restore`. To begin without the data, run \
                 `cfgctl start-fresh` on this member",
            ),
            NoData::UnreadableBackups => (
                "it started empty, and cannot read the directory that may have the backups of an earlier one",
                "repair the directory that `cfgctl backup list` names, and run `cfgctl backup restore`, with \
                 --recovery-key FILE if you have saved that key, or run `cfgctl join`. To begin without the data, run `cfgctl start-fresh`",
            ),
            NoData::AwaitsCluster => (
                "its server belongs to no cluster, and was started with --require-membership",
                "run `cfgctl join`, `cfgctl backup restore FILE --recovery-key KEY_FILE`, or `cfgctl cluster create` \
                 for a new cluster. If it has lost its data, first run `cfgctl cluster remove NAME` on another member",
            ),
        };
        cause!("this store serves no data, because {reason}").hint(hint)
    }

    /// Returns the error of a call. A client of a port may know other members, and is told to try them.
    pub(crate) fn refusal(self, is_local: bool) -> Status {
        if is_local {
            return ErrorCode::NoData.attach(errors::refusal(Code::FailedPrecondition, self.message()));
        }
        ErrorCode::NotSent.attach(errors::refusal(Code::Unavailable, self.message()))
    }

    pub(crate) fn warning(self) -> Warning {
        Warning::new(ErrorCode::NoData, self.message().to_string())
    }

    pub(crate) fn finding(self) -> Finding {
        let Message { cause, hint, .. } = self.message();
        Topic::Member.problem("no_data", cause, &hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_store_serves_unless_it_may_replace_one() {
        for (facts, expected) in [
            ("", None),
            ("backups", Some(STARTED_EMPTY)),
            ("flag", Some(AWAITS_CLUSTER)),
            ("backups flag", Some(STARTED_EMPTY)),
            ("backups joining", None),
            ("backups left", None),
            ("backups left flag", Some(AWAITS_CLUSTER)),
            ("backups fresh flag", None),
        ] {
            let creation = Creation {
                may_have_backups: facts.contains("backups"),
                lacks_cluster: facts.contains("flag"),
                is_joining: facts.contains("joining"),
                has_left: facts.contains("left"),
                is_fresh_start: facts.contains("fresh"),
            };
            assert_eq!(creation.marker(), expected, "{facts}");
        }
    }
}
