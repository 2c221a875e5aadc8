//! What `snapshot restore` and `backup restore` share.

use cfgstore_client::cause;
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_replica::{MemberConfig, RestoredMember};

use crate::failure::Failure;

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
