//! Turns a loaded snapshot into the data directory of a new store.
//!
//! The new store skips many revisions, so that it repeats none that clients have seen since the backup. It also needs
//! the master keys, which no backup has. They open each environment's data keys, which in turn decrypt its secrets.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, describe_locked};
use cfgstore_client::seal::Keyring;
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys};
use cfgstore_client::{Error, ErrorKind, Message, Result, cause};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_os::data_dir::{self, MASTER_KEYS};
use cfgstore_replica::{MemberConfig, RestoredMember};
use cfgstore_store::{FeatureLevel, REVISION_BUMP};

use crate::Keys;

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
    /// Prepares the restore, and picks the store's master keys from `keys`. Fails if the recovery key belongs to another
    /// store.
    pub fn new(loaded: Loaded, keys: &Keys) -> Result<Restore> {
        let state = loaded.store.state();
        // The store has a check value for each of its master keys, by which they can be recognised.
        let checks = state
            .get(CHECKS_KEY.as_bytes())
            .map_or(&[][..], |record| record.value());
        let is_foreign = |key: &MasterKeys| !checks.is_empty() && key.matching(checks).is_empty();
        if keys.recovery_key.as_ref().is_some_and(is_foreign) {
            let message = cause!("the recovery key belongs to another store, and nothing was changed");
            return Err(invalid_argument(
                message.hint("name the right one, or restore without it"),
            ));
        }

        let available = keys.all();
        let masters = available.matching(checks);
        let lacks_master = !masters.is_empty() && !available.except(checks).is_empty();
        Ok(Restore {
            loaded,
            masters,
            lacks_master,
        })
    }

    /// Records that somebody has asked for the backup's variables, so that no host holds on to its newer ones. Call this
    /// before [`Restore::write`]. The record counts because its revision is higher than that in `loaded.source`.
    pub fn release_variables(&mut self) {
        let put = cfgstore_store::release_variables("");
        let writes = BTreeMap::from([(put.key, Some(put.value))]);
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

    /// Makes the store the successor of the one in the backup, with revisions and an id of its own.
    fn succeed(&mut self, jump: RevisionJump) -> Result<()> {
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
        Ok(())
    }

    /// Does in memory what [`Restore::write`] and the first start of a member do. The result has the store that the
    /// member would serve.
    pub fn rehearse(mut self) -> Result<Restore> {
        // No client has seen this store, so there is no known revision to exceed.
        self.succeed(RevisionJump::Beyond(0))?;
        self.loaded.store = cfgstore_replica::rehearse_restore(self.loaded.store)
            .map_err(|error| Error::new(ErrorKind::Corrupt, cause!("{error}").hint("try another backup")))?;
        Ok(self)
    }

    /// Writes the store and its master keys to `config.data_dir`, which must be missing or empty.
    pub fn write(&mut self, jump: RevisionJump, config: &MemberConfig) -> Result<RestoredMember> {
        self.succeed(jump)?;
        let store = &self.loaded.store;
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

pub(crate) fn invalid_argument(message: impl Into<Message>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
