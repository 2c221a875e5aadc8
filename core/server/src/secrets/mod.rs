//! A member's master keys, and the data keys that they open. [`cfgstore_client::seal::master`] describes their formats.

pub(crate) mod grants;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::environment::{Name, describe_locked};
use cfgstore_client::seal::Keyring;
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys, lines};
use cfgstore_client::{ErrorCode, cause};
use cfgstore_common::{IgnorePoison, listed};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Caller, FeatureLevel, Range, Record, SiteRole, State, prefix_range_end};
use tokio::sync::watch;
use tonic::{Code, Status};

use crate::config::Config;
use crate::errors;

/// It is put with every change of keys or grants, so that one lookup notices them.
pub(crate) const VERSION_KEY: &str = "/_cfgstore/env/version";
/// Holds the check of the master key that an administrator has saved.
pub(crate) const SAVED_KEY: &str = "/_cfgstore/env/saved";

/// How long a mirror waits for the key of a secret. A member that lacks the master key must not stop it for good.
pub(crate) const MAX_KEY_WAIT: Duration = Duration::from_secs(30);
/// How long a call waits for a new master key.
const FETCH_WAIT: Duration = Duration::from_secs(2);

const UNLOCK: &str = "run `cfgctl env unlock FILE` with the recovery key. If that is lost, run `cfgctl env rotate ENV \
    --recovery-key-lost`, and set the secrets again";

/// Below the feature level, any client could have written a record.
pub(crate) fn record<'a>(state: &'a State, key: &str) -> Option<&'a Record> {
    (state.feature_level() >= FeatureLevel::Environments).then(|| state.get(key.as_bytes()))?
}

pub(crate) fn value<'a>(state: &'a State, key: &str) -> &'a [u8] {
    record(state, key).map_or(&[], Record::value)
}

pub(crate) fn data_keys_key(environment: &Name) -> String {
    format!("{DATA_KEYS_PREFIX}{environment}")
}

/// Returns the check of the master key that encrypts new data keys, or nothing.
pub(crate) fn current_check(state: &State) -> &[u8] {
    lines(value(state, CHECKS_KEY)).next_back().unwrap_or_default()
}

fn has_replaced_master(state: &State) -> bool {
    lines(value(state, CHECKS_KEY)).nth(1).is_some()
}

/// Those of deleted environments are included.
fn data_key_records(state: &State) -> Vec<Record> {
    let range = Range {
        key: DATA_KEYS_PREFIX.into(),
        range_end: prefix_range_end(DATA_KEYS_PREFIX.as_bytes()),
        ..Range::default()
    };
    state.range(&range).map(|it| it.records).unwrap_or_default()
}

fn opens_newest(masters: &MasterKeys, record: &Record) -> bool {
    let newest = lines(record.value()).next_back().unwrap_or_default();
    masters.data_keys(record.key(), newest).is_some()
}

pub(crate) fn locked() -> Status {
    let message = cause!("the secrets are locked, because this member lacks their master key").hint(UNLOCK);
    ErrorCode::SecretsLocked.attach(errors::refusal(Code::FailedPrecondition, message))
}

pub(crate) struct Secrets {
    data_dir: PathBuf,
    held: Mutex<Arc<Held>>,
    /// The environments whose keys this member gives to the users of its own sites.
    mirrored: Mutex<HashSet<String>>,
    /// Signals that the result of [`Secrets::for_host`] may have changed.
    pub changes: watch::Sender<()>,
}

struct Held {
    /// All are on disk.
    masters: MasterKeys,
    opened: Mutex<HashMap<Name, Opened>>,
}

/// The data keys in one revision of a record.
#[derive(Clone, Default)]
struct Opened {
    revision: i64,
    keyring: Option<Arc<Keyring>>,
    lacking: Lacking,
}

/// The data keys of an environment for which a member has no master key.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Lacking {
    #[default]
    Nothing,
    Earlier,
    /// The member must not encrypt, because a replaced master key opens the data keys that it has.
    Newest,
}

impl Held {
    fn new(masters: MasterKeys) -> Arc<Held> {
        Arc::new(Held {
            masters,
            opened: Mutex::default(),
        })
    }
}

impl Secrets {
    pub fn new(config: &Config) -> Secrets {
        let mut masters = MasterKeys::load(&config.data_dir);
        masters.extend(config.auth.master_keys.clone());
        Secrets {
            data_dir: config.data_dir.clone(),
            held: Held::new(masters).into(),
            mirrored: Mutex::default(),
            changes: watch::Sender::default(),
        }
    }

    fn held(&self) -> Arc<Held> {
        self.held.lock().ignore_poison().clone()
    }

    /// Returns this member's keys for some checks. It may have others, of an interrupted attempt or an earlier store.
    pub fn masters(&self, checks: &[u8]) -> MasterKeys {
        self.held().masters.matching(checks)
    }

    /// Returns the checks for which this member has no key.
    pub fn missing(&self, state: &State) -> Vec<u8> {
        Vec::from_iter(lines(value(state, CHECKS_KEY)).filter(|it| self.masters(it).is_empty())).join(&b'\n')
    }

    /// Returns the store's master keys as the content of a file, which is empty if this member has none.
    pub fn export(&self, state: &State) -> String {
        let masters = Some(self.masters(value(state, CHECKS_KEY))).filter(|it| !it.is_empty());
        masters.map(|it| it.to_text().to_string()).unwrap_or_default()
    }

    /// Saves master keys, and then uses them.
    pub async fn add(self: &Arc<Self>, mut masters: MasterKeys) -> Result<(), Status> {
        if masters.is_empty() {
            return Ok(());
        }
        let this = self.clone();
        let add = move || {
            masters.save(&this.data_dir).map_err(|error| {
                errors::refusal(
                    Code::Internal,
                    cause!(
                        "cannot save the master key in {}: {error}",
                        this.data_dir.display()
                    ),
                )
            })?;
            let mut held = this.held.lock().ignore_poison();
            masters.extend(held.masters.clone());
            *held = Held::new(masters);
            this.changes.send_replace(());
            Ok(())
        };
        tokio::task::spawn_blocking(add)
            .await
            .map_err(|_| errors::stopped())?
    }

    fn opened(&self, state: &State, environment: &Name) -> Option<Opened> {
        let (held, record) = (self.held(), record(state, &data_keys_key(environment))?);
        let mut all = held.opened.lock().ignore_poison();
        let known = all.entry(environment.clone()).or_default();
        if known.revision != record.mod_revision() {
            let keyring = held.masters.data_keys(record.key(), record.value());
            let lacking = match &keyring {
                Some(it) if it.ids().count() == lines(record.value()).count() => Lacking::Nothing,
                _ if opens_newest(&held.masters, record) => Lacking::Earlier,
                _ => Lacking::Newest,
            };
            *known = Opened {
                revision: record.mod_revision(),
                keyring: keyring.map(Arc::new),
                lacking,
            };
        }
        Some(known.clone())
    }

    /// Returns those data keys of an environment that this member can decrypt, and which others there are.
    pub fn data_keys(&self, state: &State, environment: &Name) -> (Result<Arc<Keyring>, Status>, Lacking) {
        let Some(opened) = self.opened(state, environment) else {
            let message = cfgstore_client::environments::undeclared(environment, []);
            return (Err(errors::refusal(Code::NotFound, message)), Lacking::Nothing);
        };
        (opened.keyring.ok_or_else(locked), opened.lacking)
    }

    pub fn keyring(&self, state: &State, environment: &Name) -> Result<Arc<Keyring>, Status> {
        self.data_keys(state, environment).0
    }

    /// Returns whether data keys use a master key that has replaced this member's, as after it was down in a rotation.
    pub fn awaits_master(&self, state: &State) -> bool {
        let is_behind = |it: Opened| it.keyring.is_some() && it.lacking == Lacking::Newest;
        has_replaced_master(state)
            && self.masters(current_check(state)).is_empty()
            && state
                .environments()
                .filter_map(|it| self.opened(state, it))
                .any(is_behind)
    }

    /// Gives such a member a moment to fetch the key.
    pub async fn catch_up(&self, state: &State) {
        let mut changes = self.changes.subscribe();
        let fetched = async { while self.awaits_master(state) && changes.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(FETCH_WAIT, fetched).await;
    }

    /// Returns the keys of the records whose newest data key the current master key does not encrypt.
    pub fn outdated_data_keys(&self, state: &State) -> Vec<String> {
        let current = self.masters(current_check(state));
        let outdated = data_key_records(state)
            .into_iter()
            .filter(|it| !opens_newest(&current, it));
        outdated
            .map(|it| String::from_utf8_lossy(it.key()).into_owned())
            .collect()
    }

    /// Returns a message for the status if a replaced master key would still open new secrets.
    pub fn rotation_warning(&self, state: &State) -> Option<&'static str> {
        if !has_replaced_master(state) {
            return None;
        }
        let current = self.masters(current_check(state));
        let is_exposed = |it: &Record| !opens_newest(&current, it) && opens_newest(&self.held().masters, it);
        data_key_records(state).iter().any(is_exposed).then_some(
            "an earlier master key still opens new secrets; run `cfgctl env rotate --master FILE` with the newest recovery key",
        )
    }

    pub fn note_mirrored(&self, keys: &pb::HostKeys) {
        let offered = keys.environments.iter().filter(|it| it.without_rule);
        *self.mirrored.lock().ignore_poison() = offered.map(|it| it.environment.clone()).collect();
    }

    /// Returns whether a caller may see an environment's secrets. A site's user needs no grant while it has the keys.
    pub fn may_reveal(&self, state: &State, caller: &Caller, environment: &Name) -> bool {
        let mut sites = caller.roles.iter().flatten().filter_map(|it| SiteRole::parse(it));
        let host_has_keys = || {
            if caller.internal {
                return grants::is_local(caller)
                    && self
                        .mirrored
                        .lock()
                        .ignore_poison()
                        .contains(environment.as_str());
            }
            let host = Caller {
                roles: None,
                ..caller.clone()
            };
            grants::Grant::Decrypt.admits(state.auth(), &host, environment)
        };
        grants::is_granted_reveal(state, caller, environment)
            || sites.any(|it| it.environment == environment.as_str()) && host_has_keys()
    }

    /// Returns a host's keys. `decide` says whether it gets an environment's, and then whether also without a rule.
    pub fn for_host(
        &self,
        state: &State,
        roles: &[String],
        needs_grants: bool,
        decide: impl Fn(&Name) -> Option<bool>,
    ) -> pb::HostKeys {
        let offer = |environment: &Name| {
            let without_rule = decide(environment)?;
            let is_offered = |role: &&String| {
                grants::is_offered(state.auth(), role, environment, needs_grants)
                    && (without_rule || SiteRole::parse(role).is_none())
            };
            Some(pb::EnvironmentKeys {
                without_rule,
                environment: environment.to_string(),
                keyring: self
                    .keyring(state, environment)
                    .map(|it| it.to_line().to_string())
                    .unwrap_or_default(),
                roles: roles.iter().filter(is_offered).cloned().collect(),
            })
        };
        // An agent holds back the later secrets that it cannot open.
        let rotation = record(state, CHECKS_KEY).filter(|_| self.awaits_master(state));
        pb::HostKeys {
            revision: rotation.map_or(state.revision(), Record::mod_revision),
            withheld: false,
            environments: state.environments().filter_map(offer).collect(),
        }
    }

    /// Names the environments and secrets that this member cannot decrypt.
    pub fn locked(&self, state: &State) -> Vec<String> {
        if self.missing(state).is_empty() {
            return Vec::new();
        }
        let describe = |environment| {
            let variables = state
                .variables(environment)
                .into_iter()
                .map(|it| (it.key(), it.value()));
            describe_locked(
                environment,
                variables,
                self.keyring(state, environment).ok().as_deref(),
            )
        };
        state.environments().filter_map(describe).collect()
    }

    /// Returns a message for the status if secrets are locked.
    pub fn locked_warning(&self, state: &State) -> Option<String> {
        let locked = listed(self.locked(state));
        (!locked.is_empty())
            .then(|| format!("without their master key, these secrets are locked: {locked:.1000}; {UNLOCK}"))
    }

    /// Returns a message for the status if only the members have the master key.
    pub fn unsaved_warning(&self, state: &State) -> Option<&'static str> {
        let check = current_check(state);
        let is_needed = state.environments().next().is_some() && !self.masters(check).is_empty();
        (is_needed && value(state, SAVED_KEY) != check).then_some(
            "the recovery key is not saved, and no backup restores secrets without it; run `cfgctl env recovery-key FILE`",
        )
    }
}

/// Notices changes of the keys and environments in a store, cheaply enough for every revision.
#[derive(Default)]
pub(crate) struct Seen(Option<i64>, Vec<Name>);

impl Seen {
    pub fn of(state: &State) -> Seen {
        let version = record(state, VERSION_KEY).map(Record::mod_revision);
        Seen(version, state.environments().cloned().collect())
    }

    pub fn matches(&self, state: &State) -> bool {
        let version = record(state, VERSION_KEY).map(Record::mod_revision);
        version == self.0 && state.environments().eq(&self.1)
    }

    pub fn has_changed(&mut self, state: &State) -> bool {
        let has_changed = !self.matches(state);
        if has_changed {
            *self = Seen::of(state);
        }
        has_changed
    }
}
