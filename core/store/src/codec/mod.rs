//! The byte formats of commands (in the replicated log), records, leases and alarms (in checkpoints and
//! snapshots).
//!
//! Integers are little-endian and have a fixed width. `bytes` is a `u32` length followed by the data, and
//! `string` is `bytes` in UTF-8. Each value has exactly one encoding. Every format starts with a version
//! byte, currently 1. Unknown versions, unknown flag bits and trailing bytes are errors.
//!
//! Decoding is safe for any input: it returns a value or a [`DecodeError`], allocates in proportion to the
//! input, and recurses no deeper than [`MAX_TXN_DEPTH`](crate::MAX_TXN_DEPTH). Checksums and framing are left
//! to the log and file formats.
//!
//! Bits 4 to 7 of a caller, command kinds 15 and 16, alarm kind 3 and rule kinds 5 to 11 need
//! [`FeatureLevel::Users`](crate::FeatureLevel::Users). Command kind 17, rule kinds 12 to 14 and nodes need
//! [`FeatureLevel::Tree`](crate::FeatureLevel::Tree). Command kinds 18 and 19 need
//! [`FeatureLevel::ServerKeys`](crate::FeatureLevel::ServerKeys), and kind 20 needs
//! [`FeatureLevel::Releases`](crate::FeatureLevel::Releases).
//!
//! # Command
//!
//! | field        | type     | meaning                                                               |
//! |--------------|----------|-----------------------------------------------------------------------|
//! | version      | `u8`     | 1                                                                     |
//! | caller       |          | see below                                                             |
//! | kind         | `u8`     | 1 put, 2 delete range, 3 transaction, 4 compact, 5 lease grant, 6 lease revoke, 8 alarm, 9 validated, 10 set schema, 11 set retention, 12 set notification, 13 notification progress, 15 rollback, 16 auth, 17 tree, 18 the server's transaction, 19 publish, 20 release, 21 redact, 22 enable fair history, 23 auth transaction, 24 redact with secrets, 25 report of reveals |
//! | body         |          | by kind, see below                                                    |
//!
//! Caller: `u8` flags, then a `string` for each that is set, in this order: bit 0 user, bit 1 client name,
//! bit 2 address, bit 3 comment, bit 4 local user. With bit 5, the `u64` auth revision follows, which is not
//! 0. With bit 6, the roles follow as `strings`, which is a `u32` count and as many `string`. Bit 7 marks an
//! internal caller.
//!
//! Put: `u8` flags (bit 0 prev_kv, bit 1 ignore_value, bit 2 ignore_lease), `i64` lease, `bytes` key, `bytes`
//! value.
//!
//! Delete range: `u8` flags (bit 0 prev_kv), `bytes` key, `bytes` range_end.
//!
//! Transaction, also the server's: three lists, each a `u32` count, then its elements: comparisons, success
//! operations, failure operations.
//!
//! Publish and Release: a transaction, `string` author, `strings` approvers, `u8` flags (bit 0 emergency; bit 1 sticky,
//! which needs [`FeatureLevel::Sticky`](crate::FeatureLevel::Sticky); bit 2 set time, which needs
//! [`FeatureLevel::Schedules`](crate::FeatureLevel::Schedules); bit 3 comparison of responses, which needs
//! [`FeatureLevel::Responses`](crate::FeatureLevel::Responses); bit 4 period, which needs
//! [`FeatureLevel::Periods`](crate::FeatureLevel::Periods); bit 5 amendment, which needs
//! [`FeatureLevel::Amendments`](crate::FeatureLevel::Amendments); bit 6 environments, which needs
//! [`FeatureLevel::Environments`](crate::FeatureLevel::Environments); bit 7 kill switch, which needs
//! [`FeatureLevel::Teams`](crate::FeatureLevel::Teams)).
//!
//! Redact: a transaction, a `u32` count and as many `bytes` keys. It needs
//! [`FeatureLevel::Environments`](crate::FeatureLevel::Environments).
//!
//! Enable fair history: no body. It needs [`FeatureLevel::FairHistory`](crate::FeatureLevel::FairHistory).
//!
//! Auth transaction: a transaction, a `u32` count and as many bodies of auth commands. It needs
//! [`FeatureLevel::Teams`](crate::FeatureLevel::Teams).
//!
//! Kinds 24 and 25 and rule kinds 16 and 17 need [`FeatureLevel::Sites`](crate::FeatureLevel::Sites). Kind 24 has the
//! body of a redaction. A report of reveals is a `u8` number and its fields: 0 none, 1 `string` account and a reveal, 2 a
//! gap. A reveal is `string` 4 person, place, environment, names, and an `i64` revision. A gap is a `u8` cause (0 not
//! started, 1 unwritten, 2 restored, 3 full), `string` member, and `i64` 2 start and end in milliseconds since 1970.
//!
//! Compact: `i64` revision. Lease grant: `i64` id, `i64` ttl_secs. Lease revoke: `i64` id.
//!
//! Alarm: `u8` flags (bit 0 raised, else lowered), `u8` kind (1 no space, 2 corrupt, 3 disk full), `u64`
//! member id.
//!
//! Validated: `i64` schema revision, a `u32` count of violations, each a `u32` put and `bytes` report; then
//! the kind and body of the wrapped command, which must not be of kind 9.
//!
//! Set schema: `u8` flags (bit 0 bind, else unbind; bit 1 sealed; bit 2 extended), `i64` checked revision,
//! `bytes` pattern, `bytes` schema (empty to unbind). Set retention: `u8` flags (bit 0 set, else remove), when set `u32` count
//! and `u64` longest age in seconds, `bytes` prefix. Set notification: `u8` flags (bit 0 set, else remove),
//! `string` name, `bytes` rule (empty to remove). Notification progress: `string` name, `i64` done through
//! revision, a `u32` count of dead letters and the letters, a `u32` count of ids to remove and as many `u64`.
//!
//! Rollback: `i64` 2 revision, planned at, `bytes` 2 key, range_end.
//!
//! Auth: a `u8` operation and its fields. An optional secret is `u8` flags (bit 0 present) and, if present,
//! `bytes`. A permission is a `u8` kind (0 read, 1 write, 2 both) and `bytes` 2 key, range_end.
//!
//! | operation                      | fields                                  |
//! |--------------------------------|-----------------------------------------|
//! | 1 enable, 2 disable            |                                         |
//! | 3 initialise the token secret  | `bytes` secret                          |
//! | 4 add a user                   | `string` user, optional secret (hash)   |
//! | 5 delete a user                | `string` user                           |
//! | 6 change a password            | `string` user, `bytes` hash             |
//! | 7 grant, 8 revoke a role       | `string` 2 user, role                   |
//! | 9 add, 10 delete a role        | `string` role                           |
//! | 11 grant a permission          | `string` role, permission               |
//! | 12 revoke a permission         | `string` role, `bytes` 2 key, range_end |
//! | 13 reset the token secret      | none; needs `FeatureLevel::Join`        |
//!
//! Dead letter: `u64` id, `i64` 3 from revision, to revision and time in milliseconds since 1970, `string`
//! reason.
//!
//! An operation is a `u8` kind (1 put, 2 delete range, 3 transaction, 7 range) and its body; the body of a
//! range is:
//!
//! | field               | type    | meaning                                             |
//! |---------------------|---------|-----------------------------------------------------|
//! | flags               | `u8`    | bit 0 keys_only, bit 1 count_only                   |
//! | sort_order          | `u8`    | 0 none, 1 ascending, 2 descending                   |
//! | sort_target         | `u8`    | 0 key, 1 version, 2 create, 3 mod, 4 value          |
//! | limit, revision     | `i64` 2 |                                                     |
//! | revision filters    | `i64` 4 | min mod, max mod, min create, max create            |
//! | key, range_end      | `bytes` 2 |                                                   |
//!
//! A comparison:
//!
//! | field          | type             | meaning                                       |
//! |----------------|------------------|-----------------------------------------------|
//! | result         | `u8`             | 0 equal, 1 greater, 2 less, 3 not equal       |
//! | target         | `u8`             | 0 version, 1 create, 2 mod, 3 value, 4 lease  |
//! | operand        | `bytes` or `i64` | `bytes` for a value, else `i64`               |
//! | key, range_end | `bytes` 2        |                                               |
//!
//! # Record
//!
//! | field           | type    | meaning                                                    |
//! |-----------------|---------|------------------------------------------------------------|
//! | version         | `u8`    | 1                                                          |
//! | flags           | `u8`    | bit 0: tombstone, bit 1: detached queue entry              |
//! | sub             | `u32`   | sub-revision, below 2^30                                   |
//! | create_revision | `i64`   |                                                            |
//! | mod_revision    | `i64`   |                                                            |
//! | key version     | `i64`   |                                                            |
//! | lease           | `i64`   | 0 if no lease                                              |
//! | seq             | `u64`   | number of the record                                       |
//! | prev_seq        | `u64`   | number of the previous record of the key, or 0             |
//! | key, value      | `bytes` 2 |                                                          |
//!
//! # Lease
//!
//! `u8` version (1), `i64` id, `i64` ttl_secs. The keys attached to a lease are those whose live record names
//! it.
//!
//! # Alarm
//!
//! `u8` version (1), `u8` kind (1 no space, 2 corrupt, 3 disk full), `u64` member id.
//!
//! # Logged change
//!
//! `u8` version (1), `i64` time in milliseconds since 1970, `i64` revision and `u32` sub-revision of the
//! key's previous change (or zeros), `u32` ordinal, the caller as in a command, then the record.
//!
//! # Rule
//!
//! `u8` version (1), `u8` kind, then by kind:
//!
//! | kind | content        | fields                                                                          |
//! |------|----------------|---------------------------------------------------------------------------------|
//! | 1    | the counters   | `i64` time of the store in milliseconds since 1970, `i64` and `u32` position of the pruning sweep, `u64` approximate number of surplus changes, `i64` schema revision |
//! | 2    | a retention rule | `u32` count, `u64` longest age in seconds, `i64` floor revision, `bytes` prefix |
//! | 3    | a schema       | `u8` flags (bit 0 sealed), `bytes` pattern, `bytes` schema                       |
//! | 4    | a notification rule | `string` name, `bytes` rule, `i64` done through revision, `u64` id of the next dead letter, a `u32` count of dead letters and the letters |
//! | 5    | the lag of history's age, unless it is 0 | `i64` milliseconds |
//! | 6    | an ancestor    | `u64` cluster id (0 if unknown), `i64` revision, `u64` backup digest. Only restored stores have ancestors |
//! | 7    | the feature level, unless it is 0 | `u8` level |
//! | 8    | the owner of a lease | `i64` lease id, `strings` roles |
//! | 9    | the auth status | `u8` flags (bit 0 enabled), `u64` auth revision, optional secret (for tokens) |
//! | 10   | a user         | `string` name, optional secret (hash), `u64` password revision, `strings` roles |
//! | 11   | a role         | `string` name, a `u32` count of permissions and the permissions |
//! | 12   | the tree       | `bytes` prefix, `i64` zxid offset, `optional` key at which enabling continues |
//! | 13   | a session      | `i64` lease id, `u64` owner, `u32` timeout in milliseconds, 32 bytes password hash |
//! | 14   | a deleted node | `bytes` path, ACL |
//! | 15   | the changes selected for eviction, if any | a `u32` count, and for each `i64` revision, `u32` sub-revision |
//! | 16   | the reveals of an account | `string` account, the occurrences of dropped ones, a `u32` count, and for each a reveal and its occurrences. Occurrences are a `u64` count and `i64` 2 first and last time |
//! | 17   | a gap in the reveals | a gap |
//!
//! # Tree
//!
//! `optional` is `u8` flags (bit 0 present) and, if present, `bytes`. A list is a `u32` count and its
//! elements. An identity is `string` 2 scheme, id. An ACL is `u8` flags (bit 0 open) and, unless it is open,
//! a list of `i32` permissions and an identity. A node kind is a `u8`: 0 persistent, 1 ephemeral with an
//! `i64` owner, 2 container, 3 TTL with `i64` milliseconds.
//!
//! A tree command is a `u8` number and its fields:
//!
//! | command                    | fields                                                                   |
//! |----------------------------|--------------------------------------------------------------------------|
//! | 1 enable                   | `bytes` prefix, `u32` limit                                              |
//! | 2 open a session           | as rule kind 13                                                          |
//! | 3 move, 4 close a session  | `i64` session, `u64` owner                                               |
//! | 5 write                    | `i64` session, `u64` owner, list of identities, list of operations       |
//! | 6 reap                     | `strings` paths                                                          |
//! | 7 import                   | `i64` source zxid, `u8` flags (bit 0 overwrite), `strings` paths to remove, list of imported nodes |
//!
//! An operation is a `u8` number, a `string` path and further fields:
//!
//! | operation         | fields                                                         |
//! |-------------------|----------------------------------------------------------------|
//! | 1 create          | `optional` data, ACL, node kind, `u8` flags (bit 0 sequential) |
//! | 2 delete, 5 check | `i32` version                                                  |
//! | 3 set data        | `i32` version, `optional` data                                 |
//! | 4 set ACL         | `i32` version, ACL                                             |
//!
//! Imported node: `string` path, `optional` data, ACL, `u8` flags (bit 0 must exist), `i64` 6 czxid, mzxid,
//! pzxid, ctime, mtime, ephemeral owner, `i32` 5 version, cversion, aversion, data length, number of
//! children.
//!
//! Node in a snapshot: `u8` version (1), `bytes` path, `u8` flags (bit 0 has a key, bit 1 null data, bit 2
//! imported, bit 3 pinned), `i64` 5 czxid, mzxid, pzxid, ctime, mtime, `i32` 4 version, aversion, number of
//! children ever created, data length, node kind, ACL.

mod auth;
mod command;
mod input;
mod node;
mod record;
mod reveals;
mod rule_kind;
mod rules;
mod tree;

pub use command::{Decoded, decode_command, encode_command};
pub use input::{DecodeError, DecodeReason};
pub use node::{decode_node, encode_nodes};
pub use record::{
    LeaseView, RecordView, decode_alarm, decode_lease, decode_record, encode_alarm, encode_lease,
    encode_record,
};

pub use rule_kind::snapshot_level;
pub use rules::{
    ChangeView, RuleItem, decode_change, decode_rule, encode_change, encode_rules, encode_rules_without_auth,
};

/// The version byte of every format.
const FORMAT_VERSION: u8 = 1;

/// Writes `bytes`. Nothing here comes near 4 GiB: requests are limited to megabytes before they are encoded.
fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("a key or value is shorter than 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(bytes);
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    let count = u32::try_from(count).expect("a list has fewer than 2^32 elements");
    out.extend_from_slice(&count.to_le_bytes());
}

fn put_strings(out: &mut Vec<u8>, strings: &[String]) {
    put_count(out, strings.len());
    for string in strings {
        put_bytes(out, string.as_bytes());
    }
}

fn put_optional(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.push(flags([bytes.is_some()]));
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

fn put_i32(out: &mut Vec<u8>, number: i32) {
    out.extend_from_slice(&number.to_le_bytes());
}

fn put_i64(out: &mut Vec<u8>, number: i64) {
    out.extend_from_slice(&number.to_le_bytes());
}

/// Bit `i` is set if flag `i` is.
fn flags<const N: usize>(flags: [bool; N]) -> u8 {
    flags
        .iter()
        .enumerate()
        .map(|(bit, &set)| u8::from(set) << bit)
        .sum()
}
