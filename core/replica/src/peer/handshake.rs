//! The metadata that identifies both sides of every peer call, and its validation.
//!
//! A member refuses callers that belong to another cluster, were removed, have lost their data directory, or
//! were restored from another backup. It accepts a caller that was added after its own last membership,
//! because that caller may be the leader and bring it up to date.
//!
//! Each side must also support the [`FeatureLevel`] of the other side's store. A member that cannot apply the
//! log would otherwise still forward requests, without the permission checks of the newer version. A caller
//! whose [version](super::versions) is too old is refused at every level.

use std::collections::HashSet;
use std::sync::Mutex;

use cfgstore_common::IgnorePoison;
use cfgstore_store::{FeatureLevel, State};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Request, Status};

use crate::identity::Identity;
use crate::peer::versions::{self, Verdict, Versions};
use crate::raft::state_machine::Published;

const PROTOCOL: &str = "cfgstore-peer-protocol";
/// The caller's version of cfgstore. The last release omits it.
const VERSION: &str = "cfgstore-version";
/// The highest feature level that the caller supports.
const FEATURE_LEVEL: &str = "cfgstore-feature-level";
/// The caller's auth revision, if it has authentication enabled.
const AUTH_REVISION: &str = "cfgstore-auth-revision";
const CLUSTER: &str = "cfgstore-cluster-id";
const FROM: &str = "cfgstore-from";
const INCARNATION: &str = "cfgstore-from-life";
const TO: &str = "cfgstore-to";
/// Index of a log entry after which the membership named the caller; see [`Identity::since`].
const SINCE: &str = "cfgstore-from-since";
/// Identifies the backup from which the caller was restored. See
/// [`State::origin`](cfgstore_store::State::origin).
const ORIGIN: &str = "cfgstore-origin";
/// In a refusal, the name of the check that failed.
const REFUSAL: &str = "cfgstore-refusal";
/// In the refusal of an unknown caller, the index of the membership that was checked.
const MEMBERSHIP_INDEX: &str = "cfgstore-membership-index";

/// Maximum number of distinct refusals that are logged, so that callers cannot exhaust memory.
const LOGGED_REFUSALS: usize = 64;

/// Member id of a validated caller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallerId(pub(crate) u64);

/// Why other members permanently refuse this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// This member was removed from the cluster.
    Removed,
    /// This member's data directory is not the one with which it joined.
    OtherIncarnation(String),
}

/// Returns the protocol version of a store at `level`. A member refuses a version whose level it lacks.
fn protocol_version(level: FeatureLevel) -> u32 {
    2 + level as u32
}

/// Creates a request with the handshake metadata. `state` is the sender's state.
pub(crate) fn request<T>(identity: &Identity, state: &State, to: u64, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    metadata.insert(PROTOCOL, protocol_version(state.feature_level()).into());
    metadata.insert(VERSION, MetadataValue::from_static(env!("CARGO_PKG_VERSION")));
    metadata.insert(FEATURE_LEVEL, hex(FeatureLevel::SUPPORTED as u64));
    metadata.insert(CLUSTER, hex(identity.owner.group_id));
    metadata.insert(FROM, hex(identity.owner.member_id));
    metadata.insert(INCARNATION, hex(identity.incarnation));
    metadata.insert(TO, hex(to));
    metadata.insert(ORIGIN, hex(state.origin()));
    metadata.insert(SINCE, hex(identity.since));
    if state.auth().is_enabled() {
        metadata.insert(AUTH_REVISION, hex(state.auth().revision()));
    }
    request
}

fn hex(number: u64) -> MetadataValue<Ascii> {
    MetadataValue::try_from(format!("{number:016x}")).expect("hexadecimal digits are ASCII")
}

fn number(metadata: &MetadataMap, key: &'static str) -> Option<u64> {
    u64::from_str_radix(metadata.get(key)?.to_str().ok()?, 16).ok()
}

/// Returns the message of a refusal, or `None` if the call failed for another reason.
pub(crate) fn refusal(status: &Status) -> Option<&str> {
    status.metadata().get(REFUSAL).map(|_| status.message())
}

/// Returns the reason if a refusal is permanent. A refusal based on a membership from before
/// [`Identity::since`] only means that the peer lags.
pub(crate) fn refused(status: &Status, identity: &Identity) -> Option<Refused> {
    let metadata = status.metadata();
    match metadata.get(REFUSAL)?.to_str().ok()? {
        "life" => Some(Refused::OtherIncarnation(status.message().to_owned())),
        "member" => {
            let membership_index = number(metadata, MEMBERSHIP_INDEX)?;
            (membership_index > identity.since).then_some(Refused::Removed)
        }
        _ => None,
    }
}

/// Checks calls of other members.
pub(crate) struct Gate {
    identity: Identity,
    published: Published,
    versions: Versions,
    logged: LoggedOnce,
}

impl Gate {
    pub(crate) fn new(identity: Identity, published: Published, versions: Versions) -> Self {
        Self {
            identity,
            published,
            versions,
            logged: LoggedOnce::default(),
        }
    }

    /// Validates a call and adds [`CallerId`] to its extensions.
    pub(crate) fn check(&self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self.caller(request.metadata()) {
            Ok(from) => {
                self.check_release(from, request.metadata())?;
                if let Some(revision) = number(request.metadata(), AUTH_REVISION) {
                    self.published.note_enforced(revision);
                }
                request.extensions_mut().insert(from);
                Ok(request)
            }
            Err(status) => {
                if self.logged.is_new(status.message()) {
                    tracing::warn!("refused a call of another member: {}", status.message());
                }
                Err(status)
            }
        }
    }

    fn check_versions(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let (oldest, newest) = (
            protocol_version(FeatureLevel::Keys),
            protocol_version(FeatureLevel::SUPPORTED),
        );
        let protocol = metadata
            .get(PROTOCOL)
            .and_then(|value| value.to_str().ok())
            .unwrap_or("none");
        if !protocol
            .parse()
            .is_ok_and(|version: u32| (oldest..=newest).contains(&version))
        {
            let text = format!(
                "peer protocol mismatch: the caller speaks version {protocol}, this member speaks {oldest} to \
                 {newest}; run compatible versions of cfgstore"
            );
            return Err(refuse("protocol", text));
        }
        let supported = number(metadata, FEATURE_LEVEL).unwrap_or(0);
        if supported < FeatureLevel::BASELINE as u64 {
            let from = number(metadata, FROM).unwrap_or(0);
            return Err(refuse("protocol", versions::advice(from, None)));
        }
        if supported < self.published.state().feature_level() as u64 {
            let text =
                "the cluster uses a feature that the caller lacks; upgrade cfgstore on the calling member";
            return Err(refuse("protocol", text.to_owned()));
        }
        Ok(())
    }

    fn check_release(&self, CallerId(from): CallerId, metadata: &MetadataMap) -> Result<(), Status> {
        if metadata.contains_key(VERSION) {
            self.versions.admit(from);
            return Ok(());
        }
        match self.versions.of_caller(from) {
            Verdict::Admitted => Ok(()),
            Verdict::Pending => Err(Status::unavailable("this member is starting")),
            Verdict::TooOld(version) => Err(refuse("protocol", versions::advice(from, Some(&version)))),
        }
    }

    fn caller(&self, metadata: &MetadataMap) -> Result<CallerId, Status> {
        self.check_versions(metadata)?;
        let own = &self.identity.owner;
        let field = |key| {
            number(metadata, key)
                .ok_or_else(|| refuse("protocol", format!("the call has no valid metadata {key}")))
        };
        let (cluster, from, incarnation, to) =
            (field(CLUSTER)?, field(FROM)?, field(INCARNATION)?, field(TO)?);
        if cluster != own.group_id {
            let text = format!(
                "cluster ID mismatch: the caller belongs to cluster {cluster:016x}, this member to {:016x}",
                own.group_id
            );
            return Err(refuse("cluster", text));
        }
        if to != own.member_id {
            let text = format!(
                "member ID mismatch: the caller expects member {to:016x}, this is {:016x}; check the peer \
                 URLs",
                own.member_id
            );
            return Err(refuse("to", text));
        }
        let position = self.published.position();
        let membership = position.membership;
        let Some(membership_index) = membership.log_id().as_ref().map(|log_id| log_id.index) else {
            // A new member has no membership to check against.
            return Ok(CallerId(from));
        };
        let origin = position.state.origin();
        // After `--force-new-cluster`, a former member must learn that it was removed.
        let ancestor = position.state.ancestors().last();
        let is_former = ancestor.is_some_and(|ancestor| ancestor.backup == own.member_id)
            && membership.membership().get_node(&from).is_none();
        if !is_former && number(metadata, ORIGIN).is_some_and(|theirs| theirs != origin) {
            let text = match (origin, number(metadata, ORIGIN)) {
                (0, _) => format!(
                    "member {from:016x} was restored from a backup, and the others of cluster {cluster:016x} began without data: stop \
                     them all, and restore each from the same backup"
                ),
                (_, Some(0)) => format!(
                    "member {from:016x} does not have the backup that cluster {cluster:016x} was restored \
                     from: the leader will send it"
                ),
                _ => format!(
                    "member {from:016x} was restored from another backup than member {to:016x}: stop all members of cluster \
                     {cluster:016x}, and restore each from the same backup"
                ),
            };
            return Err(refuse("origin", text));
        }
        let Some(node) = membership.membership().get_node(&from) else {
            // The caller was added after this membership.
            if number(metadata, SINCE).is_some_and(|since| since > membership_index)
                && number(metadata, ORIGIN).is_none_or(|theirs| theirs == origin)
            {
                return Ok(CallerId(from));
            }
            let text = format!("member {from:016x} is not in cluster {cluster:016x}");
            let mut status = refuse("member", text);
            status
                .metadata_mut()
                .insert(MEMBERSHIP_INDEX, hex(membership_index));
            return Err(status);
        };
        let recorded = node.incarnation;
        if recorded != 0 && recorded != incarnation {
            let text = format!(
                "member {from:016x} joined with data directory {recorded:016x}, the caller has \
                 {incarnation:016x}: a member that lost its data must be removed and added again, because it may \
                 have lost its votes"
            );
            return Err(refuse("life", text));
        }
        Ok(CallerId(from))
    }
}

/// A bounded set of logged messages, so that each is logged only once.
#[derive(Default)]
pub(crate) struct LoggedOnce(Mutex<HashSet<String>>);

impl LoggedOnce {
    /// Returns whether to log the message.
    pub(crate) fn is_new(&self, text: &str) -> bool {
        let mut logged = self.0.lock().ignore_poison();
        logged.len() < LOGGED_REFUSALS && logged.insert(text.to_owned())
    }
}

/// Returns the member id of a caller that [`Gate`] accepted.
pub(crate) fn caller<T>(request: &Request<T>) -> Result<u64, Status> {
    let from = request.extensions().get::<CallerId>();
    from.map(|from| from.0)
        .ok_or_else(|| Status::internal("the call was not checked"))
}

fn refuse(check: &'static str, text: String) -> Status {
    let mut status = Status::failed_precondition(text);
    status
        .metadata_mut()
        .insert(REFUSAL, MetadataValue::from_static(check));
    status
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use cfgstore_store::{Ancestor, AuthCommand, Caller, Command, Store};

    use super::*;
    use crate::position::Position;
    use crate::raft::types::{MemberNode, Membership, StoredMembership, from_wal_id};
    use crate::wal::format::LogId;
    use crate::wal::log::Owner;

    fn identity(group_id: u64, member_id: u64, incarnation: u64) -> Identity {
        Identity {
            owner: Owner { group_id, member_id },
            incarnation,
            since: 0,
        }
    }

    /// Returns a store restored from a backup of cluster `backup_of`, or a new store for 0.
    fn store(backup_of: u64) -> Store {
        let mut store = Store::new();
        if backup_of != 0 {
            store.succeed(Ancestor {
                cluster_id: backup_of,
                revision: 1,
                backup: 0,
            });
        }
        store
    }

    /// Returns the gate of member 1 in cluster 9. Its membership, at entry 5, lists member 2 with incarnation
    /// 22.
    fn gate_with(backup_of: u64) -> Gate {
        let log_id = LogId {
            term: 1,
            leader: 1,
            index: 5,
        };
        let node = |incarnation| MemberNode {
            incarnation,
            ..MemberNode::default()
        };
        let nodes = BTreeMap::from([(1, node(11)), (2, node(22)), (3, node(0))]);
        let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes).unwrap();
        let position = Position {
            log_id: Some(log_id),
            membership: std::sync::Arc::new(StoredMembership::new(Some(from_wal_id(log_id)), membership)),
            state: std::sync::Arc::new(store(backup_of).state()),
        };
        Gate::new(identity(9, 1, 11), Published::new(position), Versions::default())
    }

    fn gate() -> Gate {
        gate_with(0)
    }

    fn refusal(from: Identity, to: u64) -> Status {
        gate()
            .check(request(&from, &store(0).state(), to, ()))
            .unwrap_err()
    }

    #[test]
    fn members_of_the_cluster_are_accepted() {
        let passed = gate()
            .check(request(&identity(9, 2, 22), &store(0).state(), 1, ()))
            .unwrap();
        assert_eq!(passed.extensions().get::<CallerId>().unwrap().0, 2);
        // The incarnation of member 3 is not recorded yet.
        gate()
            .check(request(&identity(9, 3, 33), &store(0).state(), 1, ()))
            .unwrap();
    }

    #[test]
    fn refusals_name_both_sides() {
        let other_cluster = refusal(identity(8, 2, 22), 1);
        assert_eq!(
            other_cluster.message(),
            "cluster ID mismatch: the caller belongs to cluster 0000000000000008, this member to 0000000000000009"
        );
        assert_eq!(other_cluster.code(), tonic::Code::FailedPrecondition);
        let other_member = refusal(identity(9, 2, 22), 4);
        assert!(
            other_member
                .message()
                .contains("0000000000000004, this is 0000000000000001")
        );
        let anonymous = gate().check(Request::new(())).unwrap_err();
        assert!(anonymous.message().contains("speaks version none"));
        for status in [other_cluster, other_member, anonymous] {
            assert_eq!(
                refused(&status, &identity(9, 2, 22)),
                None,
                "the refusal is not permanent"
            );
        }
    }

    #[test]
    fn a_caller_must_support_the_baseline_and_this_member_the_callers_level() {
        let mut raised = store(0);
        raised
            .apply(0, &Caller::default(), &Command::Auth(AuthCommand::Disable))
            .unwrap();
        let raised_gate = Gate::new(
            identity(9, 1, 11),
            Published::new(Position::initial(raised.state())),
            Versions::default(),
        );
        let from = |store: &Store| request(&identity(9, 2, 22), &store.state(), 1, ());
        let mut from_older = from(&store(0));
        from_older
            .metadata_mut()
            .insert(FEATURE_LEVEL, hex(FeatureLevel::Teams as u64));
        let status = gate().check(from_older).unwrap_err();
        assert!(status.message().contains("0.6.0"), "{status}");

        assert_eq!(from(&store(0)).metadata().get(PROTOCOL).unwrap(), "2");
        assert_eq!(from(&raised).metadata().get(PROTOCOL).unwrap(), "3");
        let mut from_newer = from(&raised);
        let next_version = protocol_version(FeatureLevel::SUPPORTED) + 1;
        from_newer.metadata_mut().insert(PROTOCOL, next_version.into());
        gate().check(from_newer).unwrap_err();

        // A member that only lags is not excluded.
        gate().check(from(&raised)).unwrap();
        raised_gate.check(from(&store(0))).unwrap();
    }

    #[test]
    fn another_incarnation_is_refused_permanently() {
        let status = refusal(identity(9, 2, 23), 1);
        assert!(
            status
                .message()
                .contains("directory 0000000000000016, the caller has 0000000000000017")
        );
        assert!(matches!(
            refused(&status, &identity(9, 2, 23)),
            Some(Refused::OtherIncarnation(_))
        ));
    }

    /// Returns the identity of member 4, which the gate's membership does not list.
    fn fourth(since: u64) -> Identity {
        Identity {
            since,
            ..identity(9, 4, 44)
        }
    }

    #[test]
    fn a_member_that_joined_later_passes() {
        let passed = gate()
            .check(request(&fourth(6), &store(0).state(), 1, ()))
            .unwrap();
        assert_eq!(passed.extensions().get::<CallerId>().unwrap().0, 4);
    }

    #[test]
    fn only_a_newer_membership_proves_a_removal() {
        let status = refusal(fourth(4), 1);
        assert!(status.message().contains("0000000000000004 is not in cluster"));
        assert_eq!(refused(&status, &fourth(4)), Some(Refused::Removed));
        // A joining member may call a peer that has not applied its addition yet.
        assert_eq!(refused(&status, &fourth(6)), None);
    }

    #[test]
    fn members_restored_from_different_backups_are_refused() {
        let from = identity(9, 2, 22);
        let check = |ours, theirs| {
            let theirs = store(theirs).state();
            gate_with(ours).check(request(&from, &theirs, 1, ()))
        };
        check(7, 7).unwrap();
        for (ours, theirs) in [(7, 8), (7, 0), (0, 7)] {
            let status = check(ours, theirs).unwrap_err();
            assert!(status.message().contains("backup"), "{status}");
            assert_eq!(refused(&status, &from), None);
        }
        // A member without data accepts any origin.
        let empty = Position::initial(store(0).state());
        let gate = Gate::new(identity(9, 1, 11), Published::new(empty), Versions::default());
        gate.check(request(&from, &store(7).state(), 1, ())).unwrap();
    }

    #[test]
    fn refusals_are_logged_once_up_to_a_limit() {
        let gate = gate();
        for cluster in 0..1000 {
            for _ in 0..2 {
                assert!(
                    gate.check(request(
                        &identity(1000 + cluster, 2, 22),
                        &store(0).state(),
                        1,
                        ()
                    ))
                    .is_err()
                );
            }
        }
        assert_eq!(gate.logged.0.lock().unwrap().len(), LOGGED_REFUSALS);
    }
}
