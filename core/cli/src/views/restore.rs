//! What `snapshot restore` and `backup restore` share.

use std::path::Path;

use cfgstore_client::cause;
use cfgstore_client::environment::describe_locked;
use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_replica::{MemberConfig, RestoredMember};

use crate::failure::Failure;
use crate::output::Output;

/// Creates the data directory of the snapshot's successor, which skips `bump` revisions.
pub fn write_store(loaded: &mut Loaded, bump: u64, config: &MemberConfig) -> Result<RestoredMember, Failure> {
    let bumped = loaded.store.bump_revision(bump);
    bumped.map_err(|error| Failure::invalid(format!("--bump-revision is too large: {error}")))?;
    // Members with different amounts have different states, so they must refuse each other. The file's digest
    // has 32 bits.
    loaded.source.backup ^= bump.rotate_left(32);
    loaded.store.succeed(loaded.source);
    cfgstore_replica::restore(config, &loaded.store).map_err(|error| Failure::invalid(cause!("{error}")))
}

pub fn read_recovery_key(file: &Path) -> Result<MasterKeys, Failure> {
    MasterKeys::read(file).map_err(|error| {
        let hint = "name the file that `cfgctl env recovery-key` wrote";
        Failure::invalid(cause!("cannot use {} as the recovery key: {error}", file.display()).hint(hint))
    })
}

/// Returns the master keys of a restored store, from the recovery key and from those that this machine has.
pub fn master_keys(
    loaded: &Loaded,
    given: Option<MasterKeys>,
    mut present: MasterKeys,
) -> Result<MasterKeys, Failure> {
    let state = loaded.store.state();
    let checks = state.get(CHECKS_KEY.as_bytes()).map_or(&[][..], |it| it.value());
    if !checks.is_empty() && given.as_ref().is_some_and(|it| it.matching(checks).is_empty()) {
        let message = cause!("the recovery key belongs to another store, and nothing was changed");
        return Err(Failure::invalid(
            message.hint("name the right one, or restore without it"),
        ));
    }
    present.extend(given.unwrap_or_default());
    Ok(present.matching(checks))
}

/// Names the secrets that a restored store cannot decrypt.
pub fn warn_of_locked(loaded: &Loaded, masters: &MasterKeys, output: &mut Output) {
    let state = loaded.store.state();
    let locked = Vec::from_iter(state.environments().filter_map(|environment| {
        let record = state.get(format!("{DATA_KEYS_PREFIX}{environment}").as_bytes())?;
        let variables = state
            .variables(environment)
            .into_iter()
            .map(|it| (it.key(), it.value()));
        describe_locked(
            environment,
            variables,
            masters.data_keys(record.key(), record.value()).as_ref(),
        )
    }));
    if !locked.is_empty() {
        output.warn(&format!(
            "warning: these secrets are locked until the server gets the recovery key, from `cfgctl env unlock FILE` or \
             its --master-key-file: {}",
            locked.join(", ")
        ));
    }
}
