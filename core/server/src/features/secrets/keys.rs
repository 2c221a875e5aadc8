//! Creates keys in an order that no crash can break:
//!
//! 1. A member saves a master key, and then commits its check. Of two members that do so at once, one wins.
//! 2. The others fetch the key at the client port, which accepts only registered certificates. The peer port would also
//!    accept one that was signed with the CA's key from a backup.
//! 3. Once a majority has the key on disk, a data key is committed. Until then, another master key can replace it.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::master::{CHECKS_KEY, MasterKeys, lines};
use cfgstore_join::{Folder, enroll, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_store::{
    Caller, CheckLimits, Command, Compare, CompareTarget, Outcome, Publication, Put, Record, State, Txn,
    TxnOp,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Status};

use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::errors;
use crate::features::status::probe;
use crate::secrets::{Lacking, SAVED_KEY, VERSION_KEY, current_check, data_keys_key, locked, record, value};

/// Weekly rotations reach this after 19 years.
const MAX_DATA_KEYS: usize = 1_000;
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_FETCH_PAUSE: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(50);
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(20);
/// Members without tokens fetch nothing, so they only have to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a majority waits for the other members.
const GRACE: Duration = Duration::from_secs(1);
const NAME_A_FILE: &str = "start every member with the same --master-key-file; see docs/secrets.md";

pub fn contention() -> Status {
    errors::contention("the encryption keys were changed at the same time; try again")
}

/// Puts records. Returns `false` if they or the master key have changed since `state`.
pub async fn commit(ctx: &Context, state: &State, puts: Vec<(&str, Vec<u8>)>) -> Result<bool, Status> {
    let unchanged = |key: &str| {
        let revision = record(state, key).map_or(0, Record::mod_revision);
        Compare::equal(key.to_owned().into(), CompareTarget::Mod(revision))
    };
    let put = |(key, value): (&str, Vec<u8>)| TxnOp::Put(Put::new(key.to_owned().into(), value.into()));
    // A new master key rests on the absence of data keys.
    let guard = if puts.iter().any(|it| it.0 == CHECKS_KEY) {
        VERSION_KEY
    } else {
        CHECKS_KEY
    };
    let command = Command::Publish(Publication::of_environments(Txn {
        compare: puts.iter().map(|it| it.0).chain([guard]).map(unchanged).collect(),
        success: puts
            .into_iter()
            .chain([(VERSION_KEY, b"1".into())])
            .map(put)
            .collect(),
        failure: Vec::new(),
    }));
    let done = ctx
        .propose_authorized(CheckLimits::NONE, &Caller::internal(), &command)
        .await?;
    Ok(matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded))
}

pub fn appended<'a>(state: &State, key: &'a str, line: &[u8]) -> (&'a str, Vec<u8>) {
    (key, [value(state, key), line, b"\n"].concat())
}

impl Context {
    /// Creates a data key for an environment, unless it has a usable one.
    pub(crate) async fn ensure_data_key(&self, environment: &Name) -> Result<(), Status> {
        match self.secrets.data_keys(&self.member.state(), environment) {
            (Ok(_), Lacking::Nothing | Lacking::Earlier) => Ok(()),
            _ => add_data_key(self, environment, false).await,
        }
    }
}

pub async fn add_data_key(ctx: &Context, environment: &Name, is_lost: bool) -> Result<(), Status> {
    let key = data_keys_key(environment);
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        let state = ensure_master(ctx, is_lost).await?;
        if lines(value(&state, &key)).count() >= MAX_DATA_KEYS {
            let message = cause!("{environment} has {MAX_DATA_KEYS} encryption keys, which is the limit")
                .hint("move to a new environment with `cfgctl env copy`");
            return Err(errors::refusal(Code::FailedPrecondition, message));
        }
        let envelope = ctx
            .secrets
            .masters(current_check(&state))
            .new_data_key(key.as_bytes())?;
        let put = appended(&state, &key, &envelope);
        ctx.check_quota(put.1.len()).await?;
        if commit(ctx, &state, vec![put]).await? {
            return Ok(());
        }
    }
    Err(contention())
}

/// Returns a state whose current master key this member and a majority have.
pub async fn ensure_master(ctx: &Context, is_lost: bool) -> Result<Arc<State>, Status> {
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        ctx.linearizable().await?;
        let state = ctx.member.state();
        let is_held = || !ctx.secrets.masters(current_check(&state)).is_empty();
        if !is_held() {
            fetch(ctx).await?;
        }
        if is_held() {
            let holders = match ctx.secrets.rotation_warning(&state) {
                Some(_) => Holders::of_rotation(ctx),
                None => Holders::Majority,
            };
            return await_holders(ctx, current_check(&state), holders)
                .await
                .map(|()| state);
        } else if !is_lost && state.environments().next().is_some() {
            return Err(locked());
        }
        create_master(ctx, &state).await?;
    }
    Err(contention())
}

async fn create_master(ctx: &Context, state: &State) -> Result<(), Status> {
    let named = &ctx.config.auth.master_keys;
    let puts = if !named.is_empty() {
        let check = named.check()?;
        vec![appended(state, CHECKS_KEY, &check), (SAVED_KEY, check)]
    } else {
        check_distribution(ctx)?;
        // Older members refuse this, and each attempt would otherwise leave a file.
        if record(state, VERSION_KEY).is_none() {
            return commit(ctx, state, Vec::new()).await.map(drop);
        }
        let new = MasterKeys::generate()?;
        ctx.secrets.add(new.clone()).await?;
        vec![appended(state, CHECKS_KEY, &new.check()?)]
    };
    commit(ctx, state, puts).await.map(drop)
}

/// Fails unless the other members can fetch a key that this one creates.
pub fn check_distribution(ctx: &Context) -> Result<(), Status> {
    if ctx.config.node.is_some() || ctx.member.members().len() == 1 {
        return Ok(());
    }
    let message =
        cause!("environments need a master key, which a cluster without join tokens cannot distribute");
    Err(errors::refusal(
        Code::FailedPrecondition,
        message.hint(NAME_A_FILE),
    ))
}

/// The members that must have a master key.
#[derive(Clone, Copy)]
pub enum Holders {
    Majority,
    All,
}

impl Holders {
    /// Without tokens, a member cannot fetch the key later, and its sites would fail with the next secret.
    pub fn of_rotation(ctx: &Context) -> Holders {
        if ctx.config.node.is_some() {
            Holders::Majority
        } else {
            Holders::All
        }
    }
}

pub async fn await_holders(ctx: &Context, check: &[u8], wanted: Holders) -> Result<(), Status> {
    let is_listed = |report: pb::MemberReport| report.master_checks.iter().any(|it| it == check);
    let once_held = |member: MemberInfo| async move {
        while member.id != ctx.member_id && !probe::ask_other(ctx, member.id).await.is_some_and(is_listed) {
            sleep(POLL_PAUSE).await;
        }
        member
    };
    let (patience, hint) = match ctx.config.node {
        Some(_) => (
            MAJORITY_TIMEOUT,
            "check that they reach each other's client ports, and read their logs",
        ),
        None => (ANSWER_TIMEOUT, NAME_A_FILE),
    };
    let (members, mut deadline) = (ctx.member.members(), Instant::now() + patience);
    let counts = |member: &MemberInfo| matches!(wanted, Holders::All) || !member.is_learner;
    let total = members.iter().filter(|it| counts(it)).count();
    let (mut needed, lack) = match wanted {
        Holders::Majority => (total / 2 + 1, "no majority of the members has the master key"),
        Holders::All => (
            total,
            "the rotation has begun, but not every member runs with the new master key",
        ),
    };
    let mut holders = FuturesUnordered::from_iter(members.into_iter().map(once_held));
    while let Ok(Some(member)) = timeout_at(deadline, holders.next()).await {
        needed = needed.saturating_sub(counts(&member).into());
        if needed == 0 {
            deadline = deadline.min(Instant::now() + GRACE);
        }
    }
    match needed {
        0 => Ok(()),
        _ => Err(errors::refusal(
            Code::FailedPrecondition,
            cause!("{lack}").hint(hint),
        )),
    }
}

/// Asks the other members for the master keys that this one lacks. Returns whether it has all.
async fn fetch(ctx: &Context) -> Result<bool, Status> {
    let missing = || ctx.secrets.missing(&ctx.member.state());
    let ask = |member: MemberInfo| async move {
        let endpoint = member.client_urls.first()?.strip_prefix("https://")?;
        cfgstore_join::dial(endpoint).await.ok()?;
        let client = enroll::client(endpoint, Folder::of_host(&ctx.config.data_dir).tls()).ok()?;
        MasterKeys::parse(
            client
                .master_keys(&pb::MasterKeysRequest {})
                .await
                .ok()?
                .content
                .as_bytes(),
        )
        .ok()
    };
    let mut others = ctx.member.members();
    others.retain(|it| it.id != ctx.member_id && ctx.config.node.is_some());
    let mut answers = FuturesUnordered::from_iter(others.into_iter().map(ask));
    while !missing().is_empty() {
        let Ok(Some(answer)) = timeout(FETCH_TIMEOUT, answers.next()).await else {
            return Ok(false);
        };
        ctx.secrets
            .add(answer.unwrap_or_default().matching(&missing()))
            .await?;
    }
    Ok(true)
}

/// Never returns.
pub async fn keep_complete(ctx: Arc<Context>) {
    let (mut changes, mut pause) = (ctx.secrets.changes.subscribe(), POLL_PAUSE);
    loop {
        let is_complete = fetch(&ctx).await.unwrap_or_else(|error| {
            tracing::warn!(
                reason = error.message(),
                "this member lacks the master key; retrying"
            );
            false
        });
        pause = tokio::select! {
            _ = changes.changed() => POLL_PAUSE,
            () = sleep(pause), if !is_complete => MAX_FETCH_PAUSE.min(2 * pause),
        };
    }
}
