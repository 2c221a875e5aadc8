//! Stores who may join the cluster and who has joined, as JSON records below `/_cfgstore/join/`. They contain no
//! secret.
//!
//! | key | content |
//! |---|---|
//! | `ca` | The certificates of the cluster's certificate authority (CA). |
//! | `token/ID` | A [`TokenRecord`]. |
//! | `key/FINGERPRINT` | The [`Identity`] that owns a public key. |
//! | `unheard/NAME` | A machine that has not reported since a restore. |
//! | `successor` | The restored cluster that has replaced this one. |
//!
//! An identity is a *member* of the Raft cluster, an application *host*, or a person's *login* (`Kind::User`). It has
//! joined by presenting a token. An *ephemeral* one, such as a container, is forgotten after a time of silence.
//!
//! A change reads all [`JoinRecords`], edits them in memory, and commits the difference. If any record has changed in
//! between, it starts again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_common::namespace::JOIN_PREFIX;
use cfgstore_join::MissingMachine;
use cfgstore_join::records::read_record;
pub(crate) use cfgstore_join::records::{Identity, JoinStage, TokenRecord};
use cfgstore_join::{Address, Authorities, Kind, now};
use cfgstore_store::{Caller, CheckLimits, Command, Outcome, Range, State, Txn, prefix_range_end};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::Join;
use super::wording::{JoinError, TokenError};
use crate::features::change_sets::records::{put_or_delete, require_revision, require_unwritten};

const MAX_ATTEMPTS: u64 = 30;
const MAX_BATCH_SIZE: usize = 16;

fn busy_error() -> Status {
    cause!("too many hosts join at once")
        .hint("repeat the command")
        .into_status(Code::Unavailable)
}

/// A change of the records for one join, which returns the identity that it concerns.
type JoinStep = Box<dyn Fn(&mut JoinRecords) -> Result<Identity, Status> + Send + Sync>;

/// A step that waits to be committed in a batch.
pub(super) struct QueuedJoin {
    step: JoinStep,
    reply: oneshot::Sender<Result<Identity, Status>>,
}

/// The write of one record.
struct RecordChange {
    key: Bytes,
    /// `None` deletes the record.
    json: Option<Vec<u8>>,
}

/// All records of one state. Tokens are found by id, identities by their key's fingerprint, and unheard machines by
/// name.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct JoinRecords {
    pub authorities: Authorities,
    pub tokens: BTreeMap<String, TokenRecord>,
    pub identities: BTreeMap<String, Identity>,
    pub unheard: BTreeMap<String, MissingMachine>,
}

/// Reads the machines that have not reported since a restore, by their names.
pub(crate) fn unheard_machines(state: &State) -> BTreeMap<String, MissingMachine> {
    read_folder(state, "unheard/")
}

/// Returns the store's key of a record. `folder` includes its final slash, such as `token/`.
pub(super) fn record_key(folder: &str, name: &str) -> Bytes {
    [JOIN_PREFIX, folder.as_bytes(), name.as_bytes()].concat().into()
}

/// Fails if the token has expired or is used up.
pub(super) fn check_usable(token: &TokenRecord) -> Result<(), Status> {
    if token.is_usable() {
        Ok(())
    } else if token.expires <= now() {
        Err(TokenError::Expired.into())
    } else {
        Err(TokenError::UsedUp.into())
    }
}

/// Returns the records of a folder, by their names within it.
fn read_folder<T: DeserializeOwned>(state: &State, folder: &str) -> BTreeMap<String, T> {
    let key = record_key(folder, "");
    let range = Range {
        range_end: prefix_range_end(&key),
        key,
        ..Range::default()
    };
    let stored = state
        .range(&range)
        .map(|result| result.records)
        .unwrap_or_default();
    let name_of = |key: &[u8]| String::from_utf8_lossy(&key[range.key.len()..]).into_owned();
    stored
        .iter()
        .filter_map(|record| Some((name_of(record.key()), read_record(state, record.key())?)))
        .collect()
}

pub(super) fn read_authorities(state: &State) -> Option<Authorities> {
    read_record(state, &record_key("ca", ""))
}

pub(super) fn read_token(state: &State, id: &str) -> Option<TokenRecord> {
    read_record(state, &record_key("token/", id))
}

/// Returns the owner of the public key with this fingerprint, if it may connect. The error is `NotFound` for an unknown
/// key, and `PermissionDenied` for any other.
pub(super) fn find_valid_identity(state: &State, key: &str) -> Result<Identity, Status> {
    let identity: Identity =
        read_record(state, &record_key("key/", key)).ok_or(JoinError::UnknownIdentity)?;
    if identity.stage != JoinStage::Joined {
        return Err(JoinError::Removed.into());
    }
    if identity.kind == Kind::User
        && !read_token(state, &identity.token).is_some_and(|token| token.has_valid_logins(state))
    {
        return Err(JoinError::LoginEnded.into());
    }
    Ok(identity)
}

/// Returns two lists. The first has the members' names and addresses. The second has the key fingerprints of the
/// identities that are not ephemeral, followed by the ids of the reusable tokens.
pub fn permanent_records(state: &State) -> (Vec<(String, Address)>, Vec<String>) {
    let JoinRecords {
        mut tokens,
        mut identities,
        ..
    } = JoinRecords::of(state);
    identities
        .retain(|_, identity| identity.stage == JoinStage::Joined && identity.forget_after_secs.is_none());
    tokens.retain(|_, token| token.max_uses.is_none());

    let ids = identities.keys().chain(tokens.keys()).cloned().collect();
    let members = identities
        .into_values()
        .filter_map(|identity| Some((identity.name, identity.address?)))
        .collect();
    (members, ids)
}

impl JoinRecords {
    pub fn of(state: &State) -> JoinRecords {
        JoinRecords {
            authorities: read_authorities(state).unwrap_or_default(),
            tokens: read_folder(state, "token/"),
            identities: read_folder(state, "key/"),
            unheard: unheard_machines(state),
        }
    }

    /// Returns the members and application hosts with their keys.
    pub fn nodes(&self) -> impl Iterator<Item = (&String, &Identity)> {
        self.identities
            .iter()
            .filter(|(_, identity)| identity.kind != Kind::User && identity.stage != JoinStage::Removed)
    }

    /// Returns the members that keep a rotation of the CA from ending.
    pub fn members_on_old_ca(&self) -> Vec<String> {
        if !self.authorities.is_rotating {
            return Vec::new();
        }
        self.nodes()
            .map(|(_, identity)| identity)
            .filter(|identity| {
                identity.kind == Kind::Member && identity.authority != self.authorities.newest_fingerprint()
            })
            .map(|member| member.name.clone())
            .collect()
    }

    /// Returns the transaction that turns `self`, the records of `state`, into `new`. It fails if a record has been
    /// written since `state`.
    fn txn_to(&self, new: &JoinRecords, state: &State) -> Txn {
        let mut changes = diff_records("token/", &self.tokens, &new.tokens);
        changes.extend(diff_records("key/", &self.identities, &new.identities));
        changes.extend(diff_records("unheard/", &self.unheard, &new.unheard));
        if self.authorities != new.authorities {
            changes.push(RecordChange {
                key: record_key("ca", ""),
                json: serde_json::to_vec(&new.authorities).ok(),
            });
        }

        // No record may have been written since `state`.
        let mut txn = Txn::default();
        txn.compare.push(require_unwritten(JOIN_PREFIX, state));
        for RecordChange { key, json } in changes {
            // The comparison of the range misses deletions, so each changed key is compared too.
            let revision = state.get(&key).map_or(0, |record| record.mod_revision());
            txn.compare.push(require_revision(key.clone(), revision));
            txn.success.push(put_or_delete(key, json.map(Bytes::from)));
        }
        txn
    }
}

/// Returns the writes that turn the `old` records of a folder into the `new` ones.
fn diff_records<T: PartialEq + Serialize>(
    folder: &str,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Vec<RecordChange> {
    let mut changes = Vec::new();
    for name in old.keys() {
        if !new.contains_key(name) {
            changes.push(RecordChange {
                key: record_key(folder, name),
                json: None,
            });
        }
    }
    for (name, record) in new {
        if old.get(name) != Some(record) {
            changes.push(RecordChange {
                key: record_key(folder, name),
                json: serde_json::to_vec(record).ok(),
            });
        }
    }
    changes
}

impl Join {
    /// Returns the current records, and the state that has them.
    pub(super) async fn load_records(&self) -> Result<(JoinRecords, std::sync::Arc<State>), Status> {
        self.check_joining_enabled()?;
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        self.ctx
            .short_work
            .run(move || (JoinRecords::of(&state), state))
            .await
    }

    /// Changes the records atomically. `change` may run several times.
    pub(super) async fn update_records<T>(
        &self,
        change: impl Fn(&mut JoinRecords) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let _guard = self.update_lock.lock().await;
        for attempt in 0..MAX_ATTEMPTS {
            let (old, state) = self.load_records().await?;
            let mut new = old.clone();
            let result = change(&mut new)?;
            if new == old || self.commit(old.txn_to(&new, &state), attempt).await? {
                return Ok(result);
            }
        }
        Err(busy_error())
    }

    /// Like [`Join::update_records`], but commits the steps of several concurrent joins together. When a deployment
    /// starts many hosts at once, one commit for each would make the last ones time out.
    pub(super) async fn update_in_batch(&self, step: JoinStep) -> Result<Identity, Status> {
        let (reply, mut own_result) = oneshot::channel();
        self.queued_joins
            .lock()
            .ignore_poison()
            .push(QueuedJoin { step, reply });

        // Whoever holds the lock commits batches until its own step is done. An earlier holder may have done it
        // already.
        let _guard = self.batch_lock.lock().await;
        loop {
            match own_result.try_recv() {
                Ok(result) => return result,
                // The caller that had taken this step into its batch was cancelled.
                Err(oneshot::error::TryRecvError::Closed) => return Err(busy_error()),
                Err(oneshot::error::TryRecvError::Empty) => self.commit_batch(self.take_batch()).await,
            }
        }
    }

    /// Takes the oldest queued steps whose callers still wait.
    fn take_batch(&self) -> Vec<QueuedJoin> {
        let mut queued_joins = self.queued_joins.lock().ignore_poison();
        queued_joins.retain(|join| !join.reply.is_closed());
        let count = queued_joins.len().min(MAX_BATCH_SIZE);
        queued_joins.drain(..count).collect()
    }

    /// Commits several steps at once, and sends each caller its result.
    async fn commit_batch(&self, batch: Vec<QueuedJoin>) {
        // Each step works on a copy, so that one that fails leaves nothing behind.
        let apply = |records: &mut JoinRecords, join: &QueuedJoin| {
            let mut changed = records.clone();
            let identity = (join.step)(&mut changed)?;
            *records = changed;
            Ok(identity)
        };
        let committed = self
            .update_records(|records| Ok(batch.iter().map(|join| apply(records, join)).collect()))
            .await;

        let results = committed.unwrap_or_else(|error| vec![Err(error); batch.len()]);
        for (join, result) in batch.into_iter().zip(results) {
            // This fails only if the caller has gone.
            let _ = join.reply.send(result);
        }
    }

    /// Proposes a transaction, and returns whether its comparisons held. If not, it first waits for a random time that
    /// grows with `attempt`, so that competing members do not collide again.
    pub(super) async fn commit(&self, txn: Txn, attempt: u64) -> Result<bool, Status> {
        let caller = Caller::internal();
        let command = Command::ServerTxn(txn);
        let done = self
            .ctx
            .propose_authorized(CheckLimits::NONE, &caller, &command)
            .await?;
        let succeeded = matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded);
        if !succeeded {
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..=10 * attempt))).await;
        }
        Ok(succeeded)
    }

    /// Changes an identity, unless it was deleted meanwhile.
    pub(super) async fn update_identity(
        &self,
        key: &str,
        change: impl Fn(&mut Identity),
    ) -> Result<(), Status> {
        self.update_records(|records| {
            if let Some(identity) = records.identities.get_mut(key) {
                change(identity);
            }
            Ok(())
        })
        .await
    }
}
