//! Turns a loaded snapshot into the data directory of a new store.
//!
//! The new store skips many revisions, so that it repeats none that clients have seen since the backup. It also needs
//! the master keys, which no backup has. They open each environment's data keys, which in turn decrypt its secrets.

use std::collections::BTreeMap;
use std::path::Path;

use cfgstore_client::environment::{Name, describe_locked};
use cfgstore_client::seal::Keyring;
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys};
use cfgstore_client::{Error, ErrorKind, Message, Result, cause};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_os::data_dir::{self, MASTER_KEYS, SET_ASIDE};
use cfgstore_replica::{MemberConfig, RestoredMember};
use cfgstore_store::{FeatureLevel, REVISION_BUMP, TxnOp};

const START_OF_2025_UNIX_MS: i64 = 1_735_689_600_000;
const REVISIONS_PER_MS: i64 = 100;

/// How many revisions a restored store skips.
pub enum RevisionJump {
    /// Exactly this many, so that members which are restored one by one agree.
    By(u64),
    /// Enough to exceed this revision, which is the highest that clients are known to have seen.
    ///
    /// With a fixed step, two restores of one backup would use the same revisions, and so repeat the fencing tokens of
    /// locks. So the new revision comes from the clock: 100 for each millisecond since 2025. The fixed step is only the
    /// fallback for a clock that is behind.
    Beyond(i64),
}

impl RevisionJump {
    /// Returns how much to add to the snapshot's `revision`.
    fn amount(self, revision: i64) -> u64 {
        let clock_revision = (cfgstore_os::now_unix_ms() as i64 - START_OF_2025_UNIX_MS) * REVISIONS_PER_MS;
        match self {
            RevisionJump::By(amount) => amount,
            RevisionJump::Beyond(known) if clock_revision > known.max(revision) => {
                clock_revision.abs_diff(revision)
            }
            RevisionJump::Beyond(known) => known.max(revision).abs_diff(revision) + REVISION_BUMP,
        }
    }
}

/// A store that is being restored.
pub struct Restore {
    /// Its content.
    pub loaded: Loaded,
    /// Those of its master keys that are available.
    pub masters: MasterKeys,
    /// Whether a further master key was found, which the backup does not know. That key may have replaced `masters`
    /// after the backup was taken.
    pub lacks_master: bool,
}

impl Restore {
    /// Prepares the restore, and picks the store's master keys from the `recovery_key` and from this machine's
    /// `local_keys`. Fails if the recovery key belongs to another store.
    pub fn new(
        loaded: Loaded,
        recovery_key: Option<MasterKeys>,
        mut local_keys: MasterKeys,
    ) -> Result<Restore> {
        let state = loaded.store.state();
        // The store has a check value for each of its master keys, by which they can be recognised.
        let checks = state
            .get(CHECKS_KEY.as_bytes())
            .map_or(&[][..], |record| record.value());
        let is_foreign = |key: &MasterKeys| !checks.is_empty() && key.matching(checks).is_empty();
        if recovery_key.as_ref().is_some_and(is_foreign) {
            let message = cause!("the recovery key belongs to another store, and nothing was changed");
            return Err(invalid_argument(
                message.hint("name the right one, or restore without it"),
            ));
        }

        local_keys.extend(recovery_key.unwrap_or_default());
        let masters = local_keys.matching(checks);
        let lacks_master = !masters.is_empty() && !local_keys.except(checks).is_empty();
        Ok(Restore {
            loaded,
            masters,
            lacks_master,
        })
    }

    /// Records that somebody has asked for the backup's variables, so that no host holds on to its newer ones. Call this
    /// before [`Restore::write`]. The record counts because its revision is higher than that in `loaded.source`.
    pub fn release_variables(&mut self) {
        let mut writes = BTreeMap::new();
        if let TxnOp::Put(put) = cfgstore_store::release_variables("") {
            writes.insert(put.key, Some(put.value));
        }
        let store = &mut self.loaded.store;
        // Members that are restored one by one must agree, so no clock takes part.
        let time_unix_ms = store.state().time().unix_ms;
        // Below this level, the creation of the first environment would delete the record.
        let level = FeatureLevel::Environments;
        store.overwrite(
            time_unix_ms,
            "restored with the backup's variables",
            level,
            &writes,
        );
    }

    /// Writes the store and its master keys to `config.data_dir`, which must be missing or empty.
    pub fn write(&mut self, jump: RevisionJump, config: &MemberConfig) -> Result<RestoredMember> {
        let store = &mut self.loaded.store;
        let added_revisions = store.revision().abs_diff(self.loaded.source.revision);
        let bump = jump.amount(store.revision());
        let bumped = store.bump_revision(bump);
        bumped.map_err(|error| invalid_argument(format!("--bump-revision is too large: {error}")))?;

        // Members that were restored with different bumps have different states, so they must get different cluster ids
        // and refuse each other. `succeed` derives the new cluster id from `source`, so the bump is mixed into
        // `source`. The file's digest fills the lower 32 bits of `source.backup`, and the rotation moves the bump above
        // it. The same goes for the record of the choice of variables.
        let mut source = self.loaded.source;
        source.backup ^= bump.rotate_left(32) ^ added_revisions.reverse_bits();
        store.succeed(source);

        let member =
            cfgstore_replica::restore(config, store).map_err(|error| invalid_argument(cause!("{error}")))?;
        let saved = self.masters.save(&config.data_dir);
        saved.map_err(|error| data_dir::Error(config.data_dir.join(MASTER_KEYS), error))?;
        Ok(member)
    }

    /// Returns those of an environment's encryption keys that the master keys open.
    pub fn data_keys(&self, environment: &Name) -> Option<Keyring> {
        let state = self.loaded.store.state();
        let record = state.get(format!("{DATA_KEYS_PREFIX}{environment}").as_bytes())?;
        self.masters.data_keys(record.key(), record.value())
    }

    /// Describes the secrets that the store cannot decrypt, with one entry for each environment.
    pub fn locked_secrets(&self) -> Vec<String> {
        let state = self.loaded.store.state();
        Vec::from_iter(state.environments().filter_map(|environment| {
            let keys = self.data_keys(environment);
            let records = state.variables(environment).into_iter();
            let variables = records.map(|record| (record.key(), record.value()));
            describe_locked(environment, variables, keys.as_ref())
        }))
    }
}

/// Reads the file of `--recovery-key`.
pub fn read_recovery_key(file: &Path) -> Result<MasterKeys> {
    MasterKeys::read(file).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::PermissionDenied => cfgstore_os::Machine::detect().make_readable_hint(),
            _ => "name the file that `cfgctl env recovery-key` wrote".to_owned(),
        };
        // Somebody may have passed the key itself instead of its file, and the message must not repeat that.
        let is_key = MasterKeys::parse(file.as_os_str().as_encoded_bytes()).is_ok();
        let shown = if is_key { "this text".as_ref() } else { file };
        invalid_argument(cause!("cannot use {} as the recovery key: {error}", shown.display()).hint(hint))
    })
}

/// Returns a machine's master keys, including those of its earlier stores in the folder `set-aside`.
pub fn load_local_master_keys(data_dir: &Path) -> MasterKeys {
    let mut keys = MasterKeys::load(data_dir);
    if let Ok(earlier_stores) = data_dir.join(SET_ASIDE).read_dir() {
        for store in earlier_stores.flatten() {
            keys.extend(MasterKeys::load(&store.path()));
        }
    }
    keys
}

pub(crate) fn invalid_argument(message: impl Into<Message>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
