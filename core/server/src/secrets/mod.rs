//! Holds a member's master keys, and the data keys that they decrypt.
//!
//! Each environment's secrets are encrypted with its *data keys*. One store record lists them, a line each, oldest
//! first. Those are in turn encrypted with a *master key*, which is a file on each member and never in the store. The
//! store has only a *check* for each master key, by which a member recognises it. The *recovery key* is the
//! administrator's copy of the master keys. [`cfgstore_client::seal::master`] describes the formats.
//!
//! A member can lack a master key, for example after a restore. The secrets that depend on it are then *locked*.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. A *mirror* is a read-only copy of the
//! store in shared memory, from which local programs read. It also carries the data keys for its readers.

pub(crate) mod grants;
mod pending;
mod wording;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::environment::{Name, describe_locked};
use cfgstore_client::seal::Keyring;
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys, lines};
use cfgstore_common::{IgnorePoison, join_abbreviated};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Range, Record, SiteRole, State, prefix_range_end};
use cfgstore_vocabulary::Warning;
use tokio::sync::watch;
use tonic::{Code, Status};

use crate::config::Config;
use pending::{FailedRotations, PendingRedactions};
pub(crate) use wording::locked_error;

/// A warning travels as metadata, of which some clients accept only 8 KiB.
const MAX_ENVIRONMENTS_IN_WARNING: usize = 10;
pub(crate) use cfgstore_client::seal::master::SAVED_CHECK_KEY;

/// How long a call waits for a new master key.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns one of the records about encryption keys.
pub(crate) fn key_record<'a>(state: &'a State, key: &str) -> Option<&'a Record> {
    state.get(key.as_bytes())
}

/// Returns the value of a [`key_record`], which is empty if the record is absent.
pub(crate) fn key_record_value<'a>(state: &'a State, key: &str) -> &'a [u8] {
    key_record(state, key).map_or(&[], Record::value)
}

/// Returns the key of the record that has an environment's data keys.
pub(crate) fn data_keys_key(environment: &Name) -> String {
    format!("{DATA_KEYS_PREFIX}{environment}")
}

/// Returns the check of the master key that encrypts new data keys. It is empty if the store has no master key yet.
pub(crate) fn current_master_key_check(state: &State) -> &[u8] {
    lines(key_record_value(state, CHECKS_KEY))
        .next_back()
        .unwrap_or_default()
}

/// Returns whether the store has had more than one master key.
fn has_rotated_master_key(state: &State) -> bool {
    lines(key_record_value(state, CHECKS_KEY)).nth(1).is_some()
}

/// Returns all records of data keys, including those of deleted environments.
fn data_key_records(state: &State) -> Vec<Record> {
    let range = Range {
        key: DATA_KEYS_PREFIX.into(),
        range_end: prefix_range_end(DATA_KEYS_PREFIX.as_bytes()),
        ..Range::default()
    };
    state.range(&range).map(|found| found.records).unwrap_or_default()
}

/// Returns whether one of the master keys decrypts the newest data key in a record.
pub(crate) fn decrypts_newest_data_key(master_keys: &MasterKeys, record: &Record) -> bool {
    let newest = lines(record.value()).next_back().unwrap_or_default();
    master_keys.data_keys(record.key(), newest).is_some()
}

/// The encryption keys that this member has.
pub(crate) struct Secrets {
    data_dir: PathBuf,
    held: Mutex<Arc<HeldKeys>>,
    /// The environments whose keys this member gives to the users of its own sites.
    mirrored: Mutex<HashSet<String>>,
    /// Signals that the result of [`Secrets::data_keys_for_host`] may have changed.
    pub changes: watch::Sender<()>,
    pub pending_redactions: PendingRedactions,
    pub failed_rotations: FailedRotations,
}

/// The master keys, with a cache of the data keys that they have decrypted. A new master key replaces both.
struct HeldKeys {
    /// Each of these keys is also on disk.
    master_keys: MasterKeys,
    decrypted: Mutex<HashMap<Name, DecryptedDataKeys>>,
}

/// The data keys in one revision of a record.
#[derive(Clone, Default)]
struct DecryptedDataKeys {
    revision: i64,
    /// The keys that this member can decrypt, or `None` if it can decrypt none.
    keyring: Option<Arc<Keyring>>,
    missing_keys: MissingKeys,
}

/// Which data keys of an environment a member cannot decrypt, because it lacks their master key.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MissingKeys {
    #[default]
    None,
    /// The member can encrypt, but it cannot decrypt some older secrets.
    Earlier,
    /// The member lacks the newest data key. It must not encrypt with an older one, because the replaced master key,
    /// which may have leaked, would then decrypt new secrets.
    Newest,
}

impl HeldKeys {
    fn new(master_keys: MasterKeys) -> Arc<HeldKeys> {
        Arc::new(HeldKeys {
            master_keys,
            decrypted: Mutex::default(),
        })
    }
}

impl DecryptedDataKeys {
    fn of(record: &Record, master_keys: &MasterKeys) -> DecryptedDataKeys {
        let keyring = master_keys.data_keys(record.key(), record.value());
        let has_all = |keyring: &Keyring| keyring.ids().count() == lines(record.value()).count();
        let missing_keys = if keyring.as_ref().is_some_and(has_all) {
            MissingKeys::None
        } else if decrypts_newest_data_key(master_keys, record) {
            MissingKeys::Earlier
        } else {
            MissingKeys::Newest
        };
        DecryptedDataKeys {
            revision: record.mod_revision(),
            keyring: keyring.map(Arc::new),
            missing_keys,
        }
    }
}

impl Secrets {
    pub fn new(config: &Config) -> Secrets {
        let mut master_keys = MasterKeys::load(&config.data_dir);
        master_keys.extend(config.auth.master_keys.clone());
        Secrets {
            data_dir: config.data_dir.clone(),
            held: HeldKeys::new(master_keys).into(),
            mirrored: Mutex::default(),
            changes: watch::Sender::default(),
            pending_redactions: PendingRedactions::default(),
            failed_rotations: FailedRotations::default(),
        }
    }

    fn held(&self) -> Arc<HeldKeys> {
        self.held.lock().ignore_poison().clone()
    }

    /// Returns the held master keys that match `checks`, a list with one check on each line. The member may also hold
    /// keys that the store does not use, from an interrupted attempt or an earlier store.
    pub fn matching_master_keys(&self, checks: &[u8]) -> MasterKeys {
        self.held().master_keys.matching(checks)
    }

    /// Returns the checks for which this member has no master key, one on each line.
    pub fn missing_checks(&self, state: &State) -> Vec<u8> {
        let checks = lines(key_record_value(state, CHECKS_KEY));
        let missing: Vec<_> = checks
            .filter(|check| self.matching_master_keys(check).is_empty())
            .collect();
        missing.join(&b'\n')
    }

    /// Returns the store's master keys as the content of a file, which is empty if this member has none.
    pub fn export(&self, state: &State) -> String {
        let master_keys = self.matching_master_keys(key_record_value(state, CHECKS_KEY));
        if master_keys.is_empty() {
            return String::new();
        }
        master_keys.to_text().to_string()
    }

    /// Saves master keys, and then uses them.
    pub async fn add(self: &Arc<Self>, mut master_keys: MasterKeys) -> Result<(), Status> {
        if master_keys.is_empty() {
            return Ok(());
        }

        let this = self.clone();
        let add = move || {
            master_keys
                .save(&this.data_dir)
                .map_err(|error| wording::save_error(&this.data_dir, &error))?;

            let mut held = this.held.lock().ignore_poison();
            master_keys.extend(held.master_keys.clone());
            *held = HeldKeys::new(master_keys);
            this.changes.send_replace(());
            Ok(())
        };
        tokio::task::spawn_blocking(add)
            .await
            .map_err(|_| errors::stopped())?
    }

    /// Decrypts an environment's data keys, unless that revision of them is cached. Returns `None` if it has none.
    fn decrypt_data_keys(&self, state: &State, environment: &Name) -> Option<DecryptedDataKeys> {
        let held = self.held();
        let record = key_record(state, &data_keys_key(environment))?;

        let mut cache = held.decrypted.lock().ignore_poison();
        // A new cache entry has revision 0, which matches no record.
        let cached = cache.entry(environment.clone()).or_default();
        if cached.revision != record.mod_revision() {
            *cached = DecryptedDataKeys::of(record, &held.master_keys);
        }
        Some(cached.clone())
    }

    /// Returns those data keys of an environment that this member can decrypt, and says which ones it cannot.
    pub fn data_keys(
        &self,
        state: &State,
        environment: &Name,
    ) -> (Result<Arc<Keyring>, Status>, MissingKeys) {
        let Some(decrypted) = self.decrypt_data_keys(state, environment) else {
            let message = cfgstore_client::environments::undeclared(environment, []);
            return (Err(errors::refusal(Code::NotFound, message)), MissingKeys::None);
        };
        (decrypted.keyring.ok_or_else(locked_error), decrypted.missing_keys)
    }

    pub fn keyring(&self, state: &State, environment: &Name) -> Result<Arc<Keyring>, Status> {
        let (keyring, _missing_keys) = self.data_keys(state, environment);
        keyring
    }

    /// Returns whether this member still lacks the new master key of a rotation, although some environment already uses
    /// it. That happens if the member was down during the rotation.
    pub fn lacks_new_master_key(&self, state: &State) -> bool {
        let lacks_replacement = has_rotated_master_key(state)
            && self
                .matching_master_keys(current_master_key_check(state))
                .is_empty();
        if !lacks_replacement {
            return false;
        }
        state
            .environments()
            .filter_map(|environment| self.decrypt_data_keys(state, environment))
            .any(|decrypted| decrypted.keyring.is_some() && decrypted.missing_keys == MissingKeys::Newest)
    }

    /// If this member awaits a new master key, waits a moment for it to be fetched.
    pub async fn wait_for_new_master_key(&self, state: &State) {
        let mut changes = self.changes.subscribe();
        let fetched = async { while self.lacks_new_master_key(state) && changes.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(FETCH_TIMEOUT, fetched).await;
    }

    /// Returns the store keys of those records whose newest data key is not encrypted with the current master key.
    pub fn outdated_data_keys(&self, state: &State) -> Vec<String> {
        let current = self.matching_master_keys(current_master_key_check(state));
        let outdated = data_key_records(state)
            .into_iter()
            .filter(|record| !decrypts_newest_data_key(&current, record));
        outdated
            .map(|record| String::from_utf8_lossy(record.key()).into_owned())
            .collect()
    }

    /// Returns a message for the status if a replaced master key would still decrypt new secrets.
    pub fn unfinished_rotation_warning(&self, state: &State) -> Option<&'static str> {
        if !has_rotated_master_key(state) {
            return None;
        }
        let current = self.matching_master_keys(current_master_key_check(state));
        let is_exposed = |record: &Record| {
            !decrypts_newest_data_key(&current, record)
                && decrypts_newest_data_key(&self.held().master_keys, record)
        };
        data_key_records(state)
            .iter()
            .any(is_exposed)
            .then_some(wording::UNFINISHED_ROTATION_WARNING)
    }

    /// Remembers the environments whose data keys this member has put into its *main* mirror, which serves the
    /// processes without an access rule (`without_rule`).
    pub fn record_mirrored_keys(&self, keys: &pb::HostKeys) {
        let mirrored = keys.environments.iter().filter(|keys| keys.without_rule);
        *self.mirrored.lock().ignore_poison() = mirrored.map(|keys| keys.environment.clone()).collect();
    }

    /// Returns whether a caller may see an environment's secrets. The unix user of a site that is linked to the
    /// environment needs no grant while its host has the data keys, because it can then decrypt the secrets anyway.
    pub fn may_reveal(&self, state: &State, caller: &Caller, environment: &Name) -> bool {
        if grants::has_reveal_access(state, caller, environment) {
            return true;
        }
        let mut site_roles = caller
            .roles
            .iter()
            .flatten()
            .filter_map(|role| SiteRole::parse(role));
        let is_user_of_site = site_roles.any(|site| site.environment == environment.as_str());
        is_user_of_site && self.host_has_keys(state, caller, environment)
    }

    /// Returns whether the host on which a caller runs has the data keys of an environment.
    fn host_has_keys(&self, state: &State, caller: &Caller, environment: &Name) -> bool {
        // A site's user on this member acts with the member's own rights, narrowed to the site's role.
        if caller.internal {
            return grants::is_local(caller)
                && self
                    .mirrored
                    .lock()
                    .ignore_poison()
                    .contains(environment.as_str());
        }
        // Otherwise the call comes through an agent. Without the narrowing roles, the caller is that agent's own user.
        let host = Caller {
            roles: None,
            ..caller.clone()
        };
        grants::is_granted(grants::Grant::Decrypt, state.auth(), &host, environment)
    }

    /// Returns the data keys for a host. `roles` are the roles in the host's `--local-access` rules, and the result
    /// says which of them get each environment's keys. `needs_grants` says whether a role needs an explicit grant for
    /// that.
    ///
    /// `key_access` is asked about each environment:
    ///
    /// - `None`: the host gets no keys.
    /// - `Some(false)`: only the processes under an entitled access rule get them.
    /// - `Some(true)`: the processes without an access rule get them too.
    pub fn data_keys_for_host(
        &self,
        state: &State,
        roles: &[String],
        needs_grants: bool,
        key_access: impl Fn(&Name) -> Option<bool>,
    ) -> pb::HostKeys {
        let keys_for_environment = |environment: &Name| {
            let without_rule = key_access(environment)?;
            // A `SiteRole`, the built-in role of a PHP site's unix user, gets the keys only if the processes without an
            // access rule get them too.
            let is_offered = |role: &&String| {
                grants::role_gets_data_keys(state.auth(), role, environment, needs_grants)
                    && (without_rule || SiteRole::parse(role).is_none())
            };
            let keyring = self.keyring(state, environment);
            Some(pb::EnvironmentKeys {
                without_rule,
                environment: environment.to_string(),
                keyring: keyring
                    .map(|keyring| keyring.to_line().to_string())
                    .unwrap_or_default(),
                roles: roles.iter().filter(is_offered).cloned().collect(),
            })
        };

        // `revision` tells the host up to where these keys are complete. While this member awaits a new master key,
        // that is only up to the rotation. The host then holds back later secrets that it cannot decrypt.
        let revision = match key_record(state, CHECKS_KEY) {
            Some(checks) if self.lacks_new_master_key(state) => checks.mod_revision(),
            _ => state.revision(),
        };
        pb::HostKeys {
            revision,
            withheld: false,
            environments: state.environments().filter_map(keys_for_environment).collect(),
        }
    }

    /// Names the environments and secrets that this member cannot decrypt.
    pub fn locked(&self, state: &State) -> Vec<String> {
        let locked = self.locked_environments(state).into_iter();
        locked.map(|(_, description)| description).collect()
    }

    /// Returns the name of each environment with locked secrets, and a description of these.
    fn locked_environments(&self, state: &State) -> Vec<(String, String)> {
        if self.missing_checks(state).is_empty() {
            return Vec::new();
        }
        let describe = |environment: &Name| {
            let records = state.variables(environment).into_iter();
            let variables = records.map(|record| (record.key(), record.value()));
            let keyring = self.keyring(state, environment).ok();
            let description = describe_locked(environment, variables, keyring.as_deref())?;
            Some((environment.to_string(), description))
        };
        state.environments().filter_map(describe).collect()
    }

    /// Returns a warning for the status if secrets are locked.
    pub fn locked_warning(&self, state: &State) -> Option<Warning> {
        let (mut names, descriptions): (Vec<_>, Vec<_>) = self.locked_environments(state).into_iter().unzip();
        if names.is_empty() {
            return None;
        }
        names.truncate(MAX_ENVIRONMENTS_IN_WARNING);
        let message = wording::locked_warning(&join_abbreviated(descriptions));
        Some(Warning::new(ErrorCode::SecretsLocked, message).with_details(names))
    }

    /// Returns a warning for the status if the administrator has not saved the current master key as the recovery key.
    pub fn unsaved_recovery_key_warning(&self, state: &State) -> Option<Warning> {
        let check = current_master_key_check(state);
        let is_needed = state.environments().next().is_some() && !self.matching_master_keys(check).is_empty();
        if !is_needed || key_record_value(state, SAVED_CHECK_KEY) == check {
            return None;
        }
        Some(Warning::new(
            ErrorCode::RecoveryKeyUnsaved,
            wording::UNSAVED_RECOVERY_KEY_WARNING,
        ))
    }
}
