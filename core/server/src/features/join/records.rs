//! The JSON records below `/_cfgstore/join/`: `ca`, `successor`, `token/ID`, `key/FINGERPRINT` and `unheard/NAME`.
//! They contain no secret.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_common::namespace::JOIN_PREFIX;
use cfgstore_join::Unheard;
use cfgstore_join::{Address, Authorities, HOST_USER_PREFIX, Kind, now, pb};
use cfgstore_store::{
    Caller, CheckLimits, Command, Compare, CompareResult, CompareTarget, DeleteRange, FeatureLevel, Outcome,
    Put, Range, State, Txn, TxnOp, prefix_range_end,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tonic::Status;

use super::Join;

const MAX_ATTEMPTS: u64 = 30;
const MAX_BATCH: usize = 16;
const BUSY: &str = "too many hosts join at once; repeat the command";

type JoinStep = Box<dyn Fn(&mut Records) -> Result<Identity, Status> + Send + Sync>;
pub(super) type Queued = (JoinStep, oneshot::Sender<Result<Identity, Status>>);

/// Times are Unix seconds.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TokenRecord {
    pub kind: Kind,
    pub secret_hash: String,
    pub user: String,
    pub roles: Vec<String>,
    pub expires: u64,
    pub max_uses: Option<u32>,
    pub uses: u32,
    pub forget_after_secs: u64,
    pub logins_end: Option<u64>,
    /// For a token that a person has created for themselves: the auth revision of their sign-in.
    pub signed_in_at: Option<u64>,
    /// The members' addresses that the token contains.
    #[serde(default)]
    pub endpoints: Vec<String>,
    /// Versions before 0.5 neither note nor keep it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub creator: String,
}

impl TokenRecord {
    pub fn info(&self, id: &str) -> pb::TokenInfo {
        pb::TokenInfo {
            id: id.to_owned(),
            kind: self.kind.name().to_owned(),
            user: self.user.clone(),
            roles: self.roles.clone(),
            expires: self.expires,
            max_uses: self.max_uses.unwrap_or(0),
            uses: self.uses,
            creator: self.creator.clone(),
        }
    }

    pub fn check_usable(&self) -> Result<(), Status> {
        let state = match self.max_uses {
            _ if self.expires <= now() => "has expired",
            Some(max) if self.uses >= max => "is used up",
            _ => return Ok(()),
        };
        Err(Status::permission_denied(format!(
            "the token {state}; get a new one with `cfgctl token create`"
        )))
    }

    /// An impostor with the old CA could receive a member token, and could forge the sign-in of a person's own token.
    pub fn outlives_rotation(&self) -> bool {
        self.kind != Kind::Member && self.signed_in_at.is_none()
    }

    pub fn admits_logins(&self, state: &State) -> bool {
        let user = state.auth().user(&self.user);
        self.logins_end.is_none_or(|end| now() < end)
            && user.is_some_and(|user| self.signed_in_at.is_none_or(|at| user.password_revision <= at))
    }
}

/// The owner of a key: a member, an application host or a login.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub kind: Kind,
    pub name: String,
    /// The id of the token with which it joined.
    pub token: String,
    pub stage: Stage,
    /// That token's roles, which its record does not keep for long. Version 0.3.0 did not note them.
    #[serde(default)]
    pub token_roles: Option<Vec<String>>,
    /// Set while it is given the role and rights of `token`. A member may then be missing from the membership.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_changing: bool,
    /// Set for a member.
    pub address: Option<Address>,
    /// The fingerprint of the CA that a member or host is known to use.
    pub authority: String,
    pub certificate_expires: u64,
    /// Set if it is ephemeral.
    pub forget_after_secs: Option<u64>,
    /// For an ephemeral identity, this lags by up to half of its time.
    pub seen: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// Its user or its membership may be missing.
    Joining,
    #[default]
    Joined,
    /// An ephemeral host would otherwise think that it was forgotten, and join again.
    Removed,
}

impl Identity {
    pub fn roles(&self, state: &State) -> BTreeSet<String> {
        state
            .auth()
            .user(&self.user())
            .iter()
            .flat_map(|it| it.roles.clone())
            .collect()
    }

    pub fn user(&self) -> String {
        match self.kind {
            Kind::User => self.name.clone(),
            Kind::Member | Kind::Host => format!("{HOST_USER_PREFIX}{}", self.name),
        }
    }
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Records {
    pub authorities: Authorities,
    pub tokens: BTreeMap<String, TokenRecord>,
    pub identities: BTreeMap<String, Identity>,
    pub unheard: BTreeMap<String, Unheard>,
}

pub(super) fn key_of(folder: &str, name: &str) -> Bytes {
    [JOIN_PREFIX, folder.as_bytes(), name.as_bytes()].concat().into()
}

/// Below the feature level, any client could have written the keys.
fn read<T: DeserializeOwned>(state: &State, key: &[u8]) -> Option<T> {
    let record = state
        .get(key)
        .filter(|_| state.feature_level() >= FeatureLevel::Join)?;
    serde_json::from_slice(record.value()).ok()
}

fn read_all<T: DeserializeOwned>(state: &State, folder: &str) -> BTreeMap<String, T> {
    let key = key_of(folder, "");
    let range = Range {
        range_end: prefix_range_end(&key),
        key,
        ..Range::default()
    };
    let found = state.range(&range).map(|found| found.records).unwrap_or_default();
    let name = |key: &[u8]| String::from_utf8_lossy(&key[range.key.len()..]).into_owned();
    found
        .iter()
        .filter_map(|it| Some((name(it.key()), read(state, it.key())?)))
        .collect()
}

pub(super) fn authorities(state: &State) -> Option<Authorities> {
    read(state, &key_of("ca", ""))
}

pub(super) fn token(state: &State, id: &str) -> Option<TokenRecord> {
    read(state, &key_of("token/", id))
}

pub(super) fn removed() -> Status {
    Status::permission_denied("this host was removed from the cluster; run `cfgctl join` with a new token")
}

/// Returns the owner of a key, if it may connect.
pub(super) fn valid_identity(state: &State, key: &str) -> Result<Identity, Status> {
    let identity: Identity = read(state, &key_of("key/", key)).ok_or_else(|| {
        Status::not_found(
            "the cluster does not know this host or login, which may have been removed; use a new token",
        )
    })?;
    if identity.stage != Stage::Joined {
        return Err(removed());
    }
    if identity.kind == Kind::User && !token(state, &identity.token).is_some_and(|it| it.admits_logins(state))
    {
        return Err(Status::permission_denied(
            "this login has ended; run `cfgctl login` with a new token",
        ));
    }
    Ok(identity)
}

/// Returns the members' names and addresses, and the ids of the permanent identities and the reusable tokens.
pub fn permanent_records(state: &State) -> (Vec<(String, Address)>, Vec<String>) {
    let Records {
        mut tokens,
        mut identities,
        ..
    } = Records::of(state);
    identities.retain(|_, it| it.stage == Stage::Joined && it.forget_after_secs.is_none());
    tokens.retain(|_, it| it.max_uses.is_none());
    let ids = identities.keys().chain(tokens.keys()).cloned().collect();
    let member = |it: Identity| Some((it.name, it.address?));
    (identities.into_values().filter_map(member).collect(), ids)
}

impl Records {
    pub fn of(state: &State) -> Records {
        Records {
            authorities: authorities(state).unwrap_or_default(),
            tokens: read_all(state, "token/"),
            identities: read_all(state, "key/"),
            unheard: read_all(state, "unheard/"),
        }
    }

    /// Returns the members and application hosts with their keys.
    pub fn nodes(&self) -> impl Iterator<Item = (&String, &Identity)> {
        self.identities
            .iter()
            .filter(|(_, it)| it.kind != Kind::User && it.stage != Stage::Removed)
    }

    /// Returns the members that keep a rotation of the CA from ending.
    pub fn awaited_members(&self) -> Vec<String> {
        let members = self.identities.values().filter(|it| it.kind == Kind::Member);
        let awaited =
            members.filter(|it| self.authorities.is_rotating && it.authority != self.authorities.newest());
        awaited.map(|it| it.name.clone()).collect()
    }

    /// Returns the transaction that turns the records of `state` into `new`, unless somebody else was faster.
    fn change_to(&self, new: &Records, state: &State) -> Txn {
        let mut changes = differences("token/", &self.tokens, &new.tokens);
        changes.extend(differences("key/", &self.identities, &new.identities));
        changes.extend(differences("unheard/", &self.unheard, &new.unheard));
        if self.authorities != new.authorities {
            changes.push((key_of("ca", ""), serde_json::to_vec(&new.authorities).ok()));
        }
        let mut txn = Txn::default();
        txn.compare.push(Compare {
            key: JOIN_PREFIX.into(),
            range_end: prefix_range_end(JOIN_PREFIX),
            result: CompareResult::Less,
            target: CompareTarget::Mod(state.revision() + 1),
        });
        for (key, value) in changes {
            // The comparison of the range misses deletions.
            let revision = state.get(&key).map_or(0, |record| record.mod_revision());
            txn.compare
                .push(Compare::equal(key.clone(), CompareTarget::Mod(revision)));
            txn.success.push(match value {
                Some(value) => TxnOp::Put(Put::new(key, value.into())),
                None => TxnOp::DeleteRange(DeleteRange::single(key)),
            });
        }
        txn
    }
}

fn differences<T: PartialEq + Serialize>(
    folder: &str,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Vec<(Bytes, Option<Vec<u8>>)> {
    let deleted = old.keys().filter(|name| !new.contains_key(*name));
    let put = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    let put = put.map(|(name, value)| (key_of(folder, name), serde_json::to_vec(value).ok()));
    deleted
        .map(|name| (key_of(folder, name), None))
        .chain(put)
        .collect()
}

impl Join {
    /// Returns the current records, and the state that has them.
    pub(super) async fn records(&self) -> Result<(Records, std::sync::Arc<State>), Status> {
        self.node()?;
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        self.ctx
            .short_work
            .run(move || (Records::of(&state), state))
            .await
    }

    /// Changes the records atomically. `change` may run several times.
    pub(super) async fn update<T>(
        &self,
        change: impl Fn(&mut Records) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let _turn = self.updating.lock().await;
        for attempt in 0..MAX_ATTEMPTS {
            let (old, state) = self.records().await?;
            let mut new = old.clone();
            let result = change(&mut new)?;
            if new == old || self.commit(old.change_to(&new, &state), attempt).await? {
                return Ok(result);
            }
        }
        Err(Status::unavailable(BUSY))
    }

    /// Like [`Join::update`], but shares a commit with other joins. One by one, those of a deployment would time out.
    pub(super) async fn update_in_batch(&self, step: JoinStep) -> Result<Identity, Status> {
        let (sender, mut own) = oneshot::channel();
        self.queued.lock().ignore_poison().push((step, sender));
        let _turn = self.batching.lock().await;
        loop {
            match own.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => {}
                result => return result.map_err(|_| Status::unavailable(BUSY))?,
            }
            let batch = {
                let mut queued = self.queued.lock().ignore_poison();
                queued.retain(|it| !it.1.is_closed());
                Vec::from_iter(queued.extract_if(.., |_| true).take(MAX_BATCH))
            };
            let apply = |records: &mut Records, step: &JoinStep| {
                let mut new = records.clone();
                step(&mut new).inspect(|_| *records = new)
            };
            let all = self.update(|records| Ok(Vec::from_iter(batch.iter().map(|it| apply(records, &it.0)))));
            let results = all.await.unwrap_or_else(|error| vec![Err(error); batch.len()]);
            std::iter::zip(batch, results).for_each(|(it, result)| _ = it.1.send(result));
        }
    }

    pub(super) async fn commit(&self, txn: Txn, attempt: u64) -> Result<bool, Status> {
        let (caller, command) = (Caller::internal(), Command::ServerTxn(txn));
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
        self.update(|records| {
            records.identities.get_mut(key).into_iter().for_each(&change);
            Ok(())
        })
        .await
    }
}
