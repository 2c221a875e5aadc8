//! Merges the tokens, the invitations, and the identities of machines and logins.

use std::collections::BTreeSet;

use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_join::records::{Identity, JoinStage, TokenRecord, read_record};
use cfgstore_join::{Authorities, Kind};
use cfgstore_store::{Record, State};

use super::{Kept, KeptChange, Sides, Writes, value_of};
use crate::join_records::{self, AUTHORITIES, IDENTITIES, TOKENS, UNHEARD};

/// Returns the roles of the tokens that were added since the backup, and stay.
pub(super) fn keep_tokens_and_identities(
    sides: Sides<'_>,
    writes: &mut Writes<'_>,
    kept: &mut Kept,
) -> BTreeSet<String> {
    for record in follow_changes(sides, &join_records::key(TOKENS, ""), writes) {
        let id = &record.key()[join_records::key(TOKENS, "").len()..];
        kept.add(KeptChange::EndedTokens, String::from_utf8_lossy(id));
    }
    for record in follow_changes(sides, &join_records::key(IDENTITIES, ""), writes) {
        // A machine is reported with its user.
        if let Some(identity) = read_record::<Identity>(sides.backup, record.key())
            && identity.kind == Kind::User
        {
            kept.add(KeptChange::EndedLogins, identity.name);
        }
    }
    follow_changes(sides, &join_records::key(UNHEARD, ""), writes);
    follow_changes(sides, INVITE_PREFIX, writes);

    // The first member writes the record of the CA from its keychain, so the rotation only has to be reported.
    if let Some(old) = newest_authority(sides.base)
        && newest_authority(sides.present).is_some_and(|new| new != old)
    {
        kept.add(KeptChange::RotatedKeys, "the CA");
    }
    add_joined_machines(sides, writes, kept)
}

/// Repeats in the backup's records below a prefix what has happened to them since. Returns those that were deleted.
fn follow_changes<'a>(sides: Sides<'a>, prefix: &[u8], writes: &mut Writes<'_>) -> Vec<&'a Record> {
    let mut deleted = Vec::new();
    for record in join_records::records_below(sides.backup, prefix) {
        let key = record.key();
        let now = value_of(sides.present, key);
        if sides.backup.is_server_key(key) && now != value_of(sides.base, key) {
            writes.set(key, now);
            if now.is_none() {
                deleted.push(record);
            }
        }
    }
    deleted
}

fn newest_authority(state: &State) -> Option<String> {
    let authorities: Authorities = read_record(state, &join_records::key(AUTHORITIES, ""))?;
    Some(authorities.newest_fingerprint().to_owned())
}

/// Adds the machines that have joined since the backup, and returns the roles of the tokens that come with them.
fn add_joined_machines(sides: Sides<'_>, writes: &mut Writes<'_>, kept: &mut Kept) -> BTreeSet<String> {
    let is_new = |key: &[u8]| sides.base.get(key).is_none() && sides.backup.get(key).is_none();
    let mut roles = BTreeSet::new();
    for (record, identity) in join_records::identities(sides.present) {
        if identity.kind == Kind::User {
            continue;
        }
        // A container joins again with each start, so it needs its token.
        let token_key = join_records::key(TOKENS, &identity.token);
        if join_records::is_ephemeral(&identity)
            && is_new(&token_key)
            && let Some(token) = read_record::<TokenRecord>(sides.present, &token_key)
        {
            writes.copy(sides.present, &token_key);
            roles.extend(token.roles);
        }
        if is_new(record.key()) {
            writes.copy(sides.present, record.key());
            // Each restore gives the members new keys, so a new record need not be a new machine.
            let user = identity.user();
            if identity.stage == JoinStage::Joined && sides.base.auth().user(&user).is_none() {
                kept.add(KeptChange::JoinedMachines, identity.name);
            }
        }
    }
    roles
}
