//! Hashes the parts of a store that outlast a restore, so that a change of them is noticed.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use cfgstore_client::seal::master::{CHECKS_KEY, DATA_KEYS_PREFIX, SEALING_CHECK_KEY};
use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_join::records::{TokenRecord, read_record};
use cfgstore_store::{PROTECT_PREFIX, Secret, State};

use crate::join_records::{self, AUTHORITIES, TOKENS, is_ephemeral, machine_user, records_below};

/// Returns a hash of who may do what, of who is notified, and of the redactions. Containers and CI jobs that come and
/// go with a reusable token do not change it, and neither does the renewal of a certificate.
///
/// Another build may compute another hash. That costs one more backup after an upgrade, because the stored hash is only
/// compared with the present one to decide whether a backup is needed.
pub fn access_hash(state: &State) -> u64 {
    let hasher = &mut DefaultHasher::new();
    let mut ephemeral_users = BTreeSet::new();
    for (record, identity) in join_records::identities(state) {
        if is_ephemeral(&identity) {
            ephemeral_users.extend(machine_user(&identity));
        } else {
            (record.key(), identity.token, identity.stage).hash(hasher);
        }
    }
    for record in join_records::folder(state, TOKENS) {
        let token: TokenRecord = read_record(state, record.key()).unwrap_or_default();
        let uses_left = token.max_uses.map(|limit| limit.saturating_sub(token.uses));
        (record.key(), token.expires, uses_left).hash(hasher);
    }
    let authorities = join_records::folder(state, AUTHORITIES);
    let others = [INVITE_PREFIX, PROTECT_PREFIX].map(|prefix| records_below(state, prefix));
    for record in authorities.iter().chain(others.iter().flatten()) {
        (record.key(), record.value()).hash(hasher);
    }

    let auth = state.auth();
    (
        auth.is_enabled(),
        state.last_redaction(),
        notifications_hash(state),
    )
        .hash(hasher);
    for (name, user) in auth.users().filter(|(name, _)| !ephemeral_users.contains(*name)) {
        (name, user.password_hash.as_ref().map(Secret::expose), &user.roles).hash(hasher);
    }
    for (name, role) in auth.roles() {
        name.hash(hasher);
        for permission in role.permissions() {
            (permission.kind as u8, &permission.key, &permission.range_end).hash(hasher);
        }
    }
    hasher.finish()
}

/// Returns a hash of the notification rules, whose changes have no revision.
pub fn notifications_hash(state: &State) -> u64 {
    let hasher = &mut DefaultHasher::new();
    for (name, notification) in state.notifications() {
        (name, &notification.rule).hash(hasher);
    }
    hasher.finish()
}

/// Returns a hash of all that a restore takes from the present store: its access, its variables and their keys.
pub fn kept_hash(state: &State) -> u64 {
    let hasher = &mut DefaultHasher::new();
    access_hash(state).hash(hasher);
    let folders = state.environments().map(|environment| environment.folder());
    for prefix in folders.chain([CHECKS_KEY, SEALING_CHECK_KEY, DATA_KEYS_PREFIX].map(String::from)) {
        for record in records_below(state, prefix.as_bytes()) {
            (record.key(), record.mod_revision()).hash(hasher);
        }
    }
    hasher.finish()
}
