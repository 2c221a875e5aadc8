//! Creates the keys that encrypt secrets, and brings the master key to all members.
//!
//! The store has each environment's data keys, encrypted with a master key. The master key is a file on each member,
//! and the store has only a *check* by which members recognise it. Keys are created in an order that no crash can
//! break:
//!
//! 1. A member saves a master key, and then commits its check. Of two members that do so at once, one wins.
//! 2. The other members fetch the key at its client port, which accepts only the certificates of registered machines.
//!    The peer port is not used, because it would also accept a certificate forged with the CA's key from a backup.
//! 3. Once a majority has the key on disk, a data key is committed. Until then, another master key can replace it.
//!
//! Only members that joined with tokens, and so have `config.node`, can fetch. Others need `--master-key-file`.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::master::{CHECKS_KEY, MasterKeys, lines};
use cfgstore_host::host::applied_rights::VERSION_KEY;
use cfgstore_join::{IdentityFolder, enroll, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Caller, CheckLimits, Command, Compare, CompareTarget, Outcome, Publication, Put, Record, State, Txn,
    TxnOp,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;

use super::wording::KeyError;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::status::probe;
use crate::secrets::{
    MissingKeys, SAVED_CHECK_KEY, current_master_key_check, data_keys_key, key_record, key_record_value,
    locked_error,
};

/// The limit for one environment. Each rotation adds a key, also one that follows a revocation.
pub const MAX_DATA_KEYS: usize = 1_000;
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The wait for members with join tokens to fetch a master key.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(20);
/// The wait for members without join tokens. They fetch nothing, so they only have to answer.
const MANUAL_CLUSTER_TIMEOUT: Duration = Duration::from_secs(4);
/// Once a majority has the master key, the other members get this much longer.
const MINORITY_GRACE_PERIOD: Duration = Duration::from_secs(1);

pub fn contention_error() -> Status {
    errors::contention(cause!("the encryption keys were changed at the same time").hint("try again"))
}

/// Writes store records about encryption keys, together with [`VERSION_KEY`], whose new revision tells all members that
/// keys have changed. With no `puts`, it only sends that signal. Returns `false`, and writes nothing, if those records
/// or the master key have changed since `state`.
pub async fn commit_key_records(
    ctx: &Context,
    state: &State,
    puts: Vec<(&str, Vec<u8>)>,
) -> Result<bool, Status> {
    let unchanged = |key: &str| {
        let revision = key_record(state, key).map_or(0, Record::mod_revision);
        Compare::equal(key.to_owned().into(), CompareTarget::Mod(revision))
    };
    let put = |(key, value): (&str, Vec<u8>)| TxnOp::Put(Put::new(key.to_owned().into(), value.into()));

    // Besides the written records, one more must be unchanged:
    // - A new master key requires an unchanged `VERSION_KEY`, which shows that no data key was added meanwhile.
    // - Any other write requires an unchanged `CHECKS_KEY`, which shows that the master key is still the same.
    let adds_master_key = puts.iter().any(|(key, _)| *key == CHECKS_KEY);
    let guard_key = if adds_master_key { VERSION_KEY } else { CHECKS_KEY };
    let written_keys = puts.iter().map(|(key, _)| *key);
    let compare = written_keys.chain([guard_key]).map(unchanged).collect();

    let new_version = (VERSION_KEY, b"1".into());
    let command = Command::Publish(Publication::of_environments(Txn {
        compare,
        success: puts.into_iter().chain([new_version]).map(put).collect(),
        failure: Vec::new(),
    }));
    let done = ctx
        .propose_authorized(CheckLimits::NONE, &Caller::internal(), &command)
        .await?;
    Ok(matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded))
}

/// Returns the put that adds a line to a record.
pub fn append_line<'a>(state: &State, key: &'a str, line: &[u8]) -> (&'a str, Vec<u8>) {
    (key, [key_record_value(state, key), line, b"\n"].concat())
}

impl Context {
    /// Creates a data key for an environment, unless it has a usable one.
    pub(crate) async fn ensure_data_key(&self, environment: &Name) -> Result<(), Status> {
        match self.secrets.data_keys(&self.member.state(), environment) {
            // The newest data key is usable, even if this member cannot decrypt some earlier ones.
            (Ok(_), MissingKeys::None | MissingKeys::Earlier) => Ok(()),
            _ => {
                let recovery_key_is_lost = false;
                add_data_key(self, environment, recovery_key_is_lost).await
            }
        }
    }
}

/// Gives an environment a new data key, which encrypts its secrets from then on. [`ensure_master_key`] explains
/// `recovery_key_is_lost`.
pub async fn add_data_key(
    ctx: &Context,
    environment: &Name,
    recovery_key_is_lost: bool,
) -> Result<(), Status> {
    let key = data_keys_key(environment);
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        let state = ensure_master_key(ctx, recovery_key_is_lost).await?;
        if lines(key_record_value(&state, &key)).count() >= MAX_DATA_KEYS {
            let limit = MAX_DATA_KEYS;
            return Err(KeyError::TooManyDataKeys { environment, limit }.into());
        }

        let envelope = ctx
            .secrets
            .matching_master_keys(current_master_key_check(&state))
            .new_data_key(key.as_bytes())?;
        let (_, data_keys) = append_line(&state, &key, &envelope);
        ctx.check_quota(data_keys.len()).await?;
        if commit_key_records(ctx, &state, vec![(&key, data_keys)]).await? {
            return Ok(());
        }
    }
    Err(contention_error())
}

/// Makes sure that the store has a master key, which this member and a majority hold. Returns the state in which that
/// key is current.
///
/// If no member supplies the key, a new one is created. That would leave the existing secrets unreadable, so once there
/// are environments, it needs `recovery_key_is_lost`: the administrator's word that the recovery key is gone.
pub async fn ensure_master_key(ctx: &Context, recovery_key_is_lost: bool) -> Result<Arc<State>, Status> {
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        ctx.linearizable().await?;
        let state = ctx.member.state();
        let is_held = || {
            !ctx.secrets
                .matching_master_keys(current_master_key_check(&state))
                .is_empty()
        };
        if !is_held() {
            fetch_missing_master_keys(ctx).await?;
        }

        if is_held() {
            // A warning means that a rotation of the master key is unfinished, which may need more holders.
            let holders = match ctx.secrets.unfinished_rotation_warning(&state) {
                Some(_) => KeyHolders::for_rotation(ctx),
                None => KeyHolders::Majority,
            };
            wait_for_key_holders(ctx, current_master_key_check(&state), holders).await?;
            return Ok(state);
        }

        if !recovery_key_is_lost && state.environments().next().is_some() {
            return Err(locked_error());
        }
        create_master_key(ctx, &state).await?;
    }
    Err(contention_error())
}

/// Takes one step toward a new master key. The caller reads the state again to see whether the store has one.
async fn create_master_key(ctx: &Context, state: &State) -> Result<(), Status> {
    // A key from `--master-key-file` needs no recovery copy, so `SAVED_CHECK_KEY` marks it as saved at once.
    let configured = &ctx.config.auth.master_keys;
    if !configured.is_empty() {
        let check = configured.check()?;
        let puts = vec![append_line(state, CHECKS_KEY, &check), (SAVED_CHECK_KEY, check)];
        return commit_key_records(ctx, state, puts).await.map(drop);
    }

    check_can_distribute(ctx)?;
    // If the store refuses these commits, as when it is full, each failed attempt would leave an unused key file behind.
    // So the very first commit is an empty one that only tests this. The caller's next round creates the key.
    if key_record(state, VERSION_KEY).is_none() {
        return commit_key_records(ctx, state, Vec::new()).await.map(drop);
    }

    let generated = MasterKeys::generate()?;
    ctx.secrets.add(generated.clone()).await?;
    let puts = vec![append_line(state, CHECKS_KEY, &generated.check()?)];
    commit_key_records(ctx, state, puts).await.map(drop)
}

/// Fails unless the other members can fetch a key that this one creates.
pub fn check_can_distribute(ctx: &Context) -> Result<(), Status> {
    if ctx.config.node.is_some() || ctx.member.members().len() == 1 {
        return Ok(());
    }
    Err(KeyError::CannotDistribute.into())
}

/// The members that must have a master key.
#[derive(Clone, Copy)]
pub enum KeyHolders {
    Majority,
    All,
}

impl KeyHolders {
    /// Returns who must have a key that replaces another. Without tokens that is everybody, because a member cannot
    /// fetch the key later, and its sites would fail with the next secret.
    pub fn for_rotation(ctx: &Context) -> KeyHolders {
        if ctx.config.node.is_some() {
            KeyHolders::Majority
        } else {
            KeyHolders::All
        }
    }
}

/// Waits until enough members report that they have the master key with this check.
pub async fn wait_for_key_holders(ctx: &Context, check: &[u8], wanted: KeyHolders) -> Result<(), Status> {
    let lists_key = |report: pb::MemberReport| report.master_checks.iter().any(|held| held == check);
    let wait_until_held = |member: MemberInfo| async move {
        while member.id != ctx.member_id
            && !probe::fetch_remote_report(ctx, member.id)
                .await
                .is_some_and(lists_key)
        {
            sleep(POLL_INTERVAL).await;
        }
        member
    };
    let max_wait = if ctx.config.node.is_some() {
        MAJORITY_TIMEOUT
    } else {
        MANUAL_CLUSTER_TIMEOUT
    };
    let members = ctx.member.members();
    let mut deadline = Instant::now() + max_wait;

    let is_counted = |member: &MemberInfo| matches!(wanted, KeyHolders::All) || !member.is_learner;
    let total = members.iter().filter(|member| is_counted(member)).count();
    let mut needed = match wanted {
        KeyHolders::Majority => total / 2 + 1,
        KeyHolders::All => total,
    };

    // Each future ends when its member has the key. This member has it already.
    let mut holders = FuturesUnordered::from_iter(members.into_iter().map(wait_until_held));
    while let Ok(Some(member)) = timeout_at(deadline, holders.next()).await {
        if is_counted(&member) {
            needed = needed.saturating_sub(1);
        }
        // Once enough members have the key, wait only briefly for the rest.
        if needed == 0 {
            deadline = deadline.min(Instant::now() + MINORITY_GRACE_PERIOD);
        }
    }
    if needed > 0 {
        let has_tokens = ctx.config.node.is_some();
        return Err(KeyError::TooFewHolders { wanted, has_tokens }.into());
    }
    Ok(())
}

/// Asks the other members for the master keys that this one lacks. Returns whether it has all of them afterwards.
pub async fn fetch_missing_master_keys(ctx: &Context) -> Result<bool, Status> {
    let missing_checks = || ctx.secrets.missing_checks(&ctx.member.state());
    let can_fetch = ctx.config.node.is_some();
    let mut sources = ctx.member.members();
    // Without join tokens there are no sources, so the loop below returns `false` if a key is missing.
    sources.retain(|member| can_fetch && member.id != ctx.member_id);

    let mut responses = FuturesUnordered::from_iter(
        sources
            .into_iter()
            .map(|member| fetch_master_keys_from(ctx, member)),
    );
    while !missing_checks().is_empty() {
        let Ok(Some(response)) = timeout(FETCH_TIMEOUT, responses.next()).await else {
            return Ok(false);
        };
        let found = response.unwrap_or_default().matching(&missing_checks());
        ctx.secrets.add(found).await?;
    }
    Ok(true)
}

/// Returns the master keys of another member, or `None` after any failure.
async fn fetch_master_keys_from(ctx: &Context, member: MemberInfo) -> Option<MasterKeys> {
    let endpoint = member.client_urls.first()?.strip_prefix("https://")?;
    cfgstore_join::dial(endpoint).await.ok()?;
    let client = enroll::member_client(endpoint, IdentityFolder::of_host(&ctx.config.data_dir).tls()).ok()?;
    let file = client.master_keys(&pb::MasterKeysRequest {}).await.ok()?;
    MasterKeys::parse(file.content.as_bytes()).ok()
}

/// Fetches missing master keys after each change of keys, and retries with growing pauses. It never returns.
pub async fn keep_fetching_master_keys(ctx: Arc<Context>) {
    let mut changes = ctx.secrets.changes.subscribe();
    let mut delay = POLL_INTERVAL;

    loop {
        let is_complete = fetch_missing_master_keys(&ctx).await.unwrap_or_else(|error| {
            tracing::warn!(
                reason = error.message(),
                "this member lacks the master key; retrying"
            );
            false
        });
        delay = tokio::select! {
            _ = changes.changed() => POLL_INTERVAL,
            () = sleep(delay), if !is_complete => MAX_RETRY_DELAY.min(2 * delay),
        };
    }
}
