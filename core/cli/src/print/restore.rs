//! The messages that `snapshot restore` and `backup restore` share. Each says what a restored store keeps, loses or brings
//! back, and what the operator should do about it.
//!
//! An environment holds the variables of one application. A site is a directory on some host that is linked to an
//! environment, so that its PHP gets those variables. The store encrypts secret variables under a master key, and the
//! recovery key is the operator's saved copy of that.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_backup::{Kept, KeptChange, LoadedBackup, Manifest, Present, Unreadable};
use cfgstore_common::join_abbreviated;
use cfgstore_join::{HOST_USER_PREFIX, Node};
use cfgstore_links::file;
use cfgstore_os::Machine;

use crate::output::Output;

/// The warning for a file that may have been put in the place of a sealed backup.
pub const UNSEALED_BACKUP: &str = "this backup is not sealed, so nothing proves that it is genuine; trust it only if it was taken before your store began to seal them";

/// Warns if the file may be a substitute for a sealed backup.
pub fn warn_if_unsealed(backup: &LoadedBackup) {
    if backup.may_be_substitute {
        crate::stderr::say(&format!("warning: {UNSEALED_BACKUP}"));
    }
}

/// Says what the hosts must do if the cluster in the folder `staged` has got a new CA, and returns whether it has.
pub fn warn_of_new_ca(manifest: &Manifest, staged: &Path, output: &mut Output) -> bool {
    if let Some(saved) = &manifest.keychain
        && let Some(saved_ca) = saved.authorities.certificates().next()
        && let Ok(restored) = cfgstore_join::IdentityFolder::of_host(staged).keychain()
        && restored.authorities.certificates().all(|ca| ca != saved_ca)
    {
        output.warn(
            "warning: the key of the backup's CA is sealed, so the cluster gets a new CA. Every host keeps its last values \
             until it runs `cfgctl join` with a new token, and people must log in again. To keep the CA, restore with \
             --recovery-key FILE",
        );
        return true;
    }
    false
}

/// Names the secrets that a restored store cannot decrypt, and says if it goes back to a replaced master key.
pub fn warn_of_encryption_keys(restore: &cfgstore_backup::Restore, output: &mut Output) {
    if restore.lacks_master {
        output.warn(
            "warning: this backup does not know one of your master keys. If you have replaced the key since then, the \
             restore brings the old one back; afterwards, run `cfgctl env rotate --master FILE` with a new file",
        );
    }
    let locked = restore.locked_secrets();
    if !locked.is_empty() {
        output.warn(&format!(
            "warning: these secrets are locked until the server gets the recovery key, from `cfgctl env unlock FILE` or \
             its --master-key-file: {}",
            locked.join(", ")
        ));
    }
}

/// Warns of the changes since the backup that the restore undoes, because nothing on this machine knows of them.
pub fn warn_of_unknown_changes(restore: &cfgstore_backup::Restore, present: &Present, output: &mut Output) {
    let known = present.source().unwrap_or(Path::new("the backup")).display();
    for Unreadable { path, reason } in &present.unreadable {
        output.warn(&format!(
            "warning: {} cannot be used ({reason}), so the restore undoes the deletions, revocations and rotations \
             that only it has; afterwards, repeat those since {known}",
            path.display()
        ));
    }
    let state = restore.loaded.store.state();
    let names = state.auth().users().map(|(name, _)| name.to_string());
    let (hosts, people): (Vec<_>, Vec<_>) = names
        .filter(|name| name != "root")
        .partition(|name| name.starts_with(HOST_USER_PREFIX));

    // The users of machines alone deserve no warning, because each member that has joined has one.
    if !people.is_empty() && present.source().is_none() {
        output.warn(&format!(
            "warning: no later state of the store is here, so this brings back the backup's users ({}) with their \
             logins, rights and tokens; afterwards, repeat each `user delete`, `token revoke` and `cluster remove` \
             since the backup",
            join_abbreviated(people.into_iter().chain(hosts))
        ));
    }
}

/// Returns the lines that say which changes since the backup a restore has kept.
pub fn describe_kept(kept: &Kept) -> Vec<String> {
    let mut lines = Vec::from_iter(describe_changes(kept).iter().map(|change| format!("  {change}")));
    if !lines.is_empty() {
        lines.insert(0, "Kept from after the backup:".to_owned());
    }
    lines
}

/// Returns the line that names the variables which a restore has taken back to the backup, if there are any.
pub fn describe_reverted(variables: &[String]) -> Option<String> {
    let names = join_abbreviated(variables.iter().cloned());
    (!variables.is_empty()).then(|| format!("These variables are as in the backup again: {names}."))
}

/// Describes each kind of change, with the names that it concerns.
pub fn describe_changes(kept: &Kept) -> Vec<String> {
    let mut lines = Vec::new();
    for (change, names) in &kept.0 {
        let label = match change {
            KeptChange::Authentication => "authentication",
            KeptChange::DeletedUsers => "deleted users",
            KeptChange::ChangedPasswords => "changed passwords of",
            KeptChange::RevokedRoles => "revoked roles of",
            KeptChange::DeletedRoles => "deleted roles",
            KeptChange::NarrowedRoles => "narrowed roles",
            KeptChange::ProtectedPrefixes => "the protection of",
            KeptChange::NotificationRules => "deleted or changed notification rules",
            KeptChange::EndedTokens => "revoked or ended tokens",
            KeptChange::EndedLogins => "ended logins of",
            KeptChange::RemovedMachines => "removed machines",
            KeptChange::JoinedMachines => "machines that have joined",
            KeptChange::RotatedKeys => "rotations of",
            KeptChange::RedactedKeys => "redactions of",
            KeptChange::EncryptedKeys => "the encryption of",
            KeptChange::Variables => "the current variables",
        };
        lines.push(format!("{label}: {}", join_abbreviated(names.iter().cloned())));
    }
    lines
}

/// Warns of the machines that have not reported to the restored store yet, for which `env status` will wait. `first` is
/// the restored member itself.
pub fn warn_of_unreported_machines(restore: &cfgstore_backup::Restore, first: &Node, output: &mut Output) {
    let state = restore.loaded.store.state();
    let users = state.auth().users().map(|(name, _)| name);
    // Each machine that has joined has a user, which is named after it.
    let backup_machines = users.filter_map(|user| user.strip_prefix(HOST_USER_PREFIX));

    let mut names = BTreeSet::from_iter(backup_machines.map(String::from));
    names.extend(first.machines_before_restore.keys().cloned());
    names.remove(&first.name);
    if !names.is_empty() && state.environments().next().is_some() {
        output.warn(&format!(
            "warning: these machines may keep serving their last values, so `env status` waits for each that had an \
             environment until it reports: {}. If it lists a lost one, give that up with `cfgctl cluster remove NAME`. \
             The other former members need no removal",
            join_abbreviated(names)
        ));
    }
}

/// Warns that a backup has no links, which give an environment's variables to a site's directory. That matters if this
/// machine replaces one that served sites. Containers get their links from the entrypoint.
pub fn warn_of_lost_links(restore: &cfgstore_backup::Restore, output: &mut Output) {
    let names = format_environment_names(restore);
    let has_no_links = file::read(&file::path()).is_ok_and(|links| file::parse(&links).is_empty());
    if !names.is_empty() && has_no_links && matches!(Machine::detect(), Machine::Host) {
        output.warn(&format!(
            "warning: a backup has no links; if this machine serves a site of {names}, run `sudo cfgctl env setup ENV DIR` for it afterwards"
        ));
    }
}

fn format_environment_names(restore: &cfgstore_backup::Restore) -> String {
    let state = restore.loaded.store.state();
    join_abbreviated(state.environments().map(ToString::to_string))
}
