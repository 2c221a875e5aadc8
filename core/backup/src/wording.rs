//! The messages of a refused restore.

use std::path::Path;

use cfgstore_client::{Error, cause};
use cfgstore_join::Address;

use crate::Manifest;
use crate::restore::invalid_argument;

/// Why this machine cannot restore a backup.
pub(crate) enum RestoreError<'a> {
    /// The backup is of a cluster that was set up with the server's flags.
    ManualCluster,
    AddressForSingleHost,
    /// The backup is of a single host, and this machine belongs to a cluster.
    WouldLeaveCluster,
    /// No old member ran here, and the operator has not given both a name and an address.
    UnknownAddress {
        backup: &'a Manifest,
    },
    WouldSplitCluster {
        working_members: &'a [Address],
    },
    /// A newer backup is sealed with a master key that is not here.
    NewerNeedsKey(&'a Path),
    /// A later release has sealed a newer backup.
    NewerNeedsRelease(&'a Path),
}

impl From<RestoreError<'_>> for Error {
    fn from(error: RestoreError<'_>) -> Error {
        match error {
            RestoreError::ManualCluster => {
                let message = cause!("this cluster was set up with flags").hint(
                    "stop all members, move their data directories away, run `cfgctl snapshot restore` for \
                     each, and start them; see docs/other/snapshots.md#restore-a-manual-cluster",
                );
                invalid_argument(message)
            }
            RestoreError::NewerNeedsKey(file) => invalid_argument(
                cause!(
                    "nothing is restored, because the newer backup {} may have revocations, and its key is not here",
                    file.display()
                )
                .hint(
                    "pass the newest recovery key with --recovery-key FILE. If that is lost, move the newer backups to \
                     another folder, and repeat your revocations after the restore",
                ),
            ),
            RestoreError::NewerNeedsRelease(file) => invalid_argument(
                cause!(
                    "nothing is restored, because the newer backup {} may have revocations, and is of a later release",
                    file.display()
                )
                .hint(
                    "use the cfgctl of that release, or move the newer backups to another folder, and repeat your \
                     revocations after the restore",
                ),
            ),
            RestoreError::AddressForSingleHost => {
                let message = cause!("a single host's backup takes no address")
                    .hint("run `cfgctl cluster create` afterwards");
                invalid_argument(message)
            }
            RestoreError::WouldLeaveCluster => {
                let message = cause!("this backup of a single host would take this host out of its cluster")
                    .hint("restore one of the cluster");
                invalid_argument(message)
            }
            RestoreError::UnknownAddress { backup } => {
                let known =
                    Vec::from_iter(backup.members.iter().map(|(_, address)| &*address.host)).join(", ");
                invalid_argument(cause!("hosts look for the cluster at {known}").hint(
                    "give this machine one of these addresses, or behind NAT pass it as --address. Any \
                     other --address needs --name, and hosts will not find it until they run `cfgctl join` \
                     again",
                ))
            }
            RestoreError::WouldSplitCluster { working_members } => invalid_argument(
                cause!(
                    "the cluster still has a majority at {}, so a restore would split it",
                    Vec::from_iter(working_members.iter().map(Address::endpoint)).join(", ")
                )
                .hint_after(
                    ". ",
                    "To repair a member's data, follow \
                     docs/troubleshooting/recovery.md#the-write-ahead-log-is-damaged. To replace its \
                     machine, use `cfgctl cluster remove` and `cfgctl join`. To return to the backup, \
                     restore it on a working member of 0.7.0 or later, with that member's name and address, \
                     or stop the other members first. For a drill, use `cfgctl backup verify`",
                ),
            ),
        }
    }
}
