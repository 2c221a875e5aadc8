//! Who talks to whom: the metadata that comes with every call between members, and its check.

use std::collections::HashSet;
use std::sync::Mutex;

use cfgstore_common::IgnorePoison;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Request, Status};

use crate::identity::Identity;
use crate::raft::state_machine::Published;

const PROTOCOL: &str = "cfgstore-peer-protocol";
const CLUSTER: &str = "cfgstore-cluster-id";
const FROM: &str = "cfgstore-from";
const LIFE: &str = "cfgstore-from-life";
const TO: &str = "cfgstore-to";
/// Index of a log entry after which the membership named the caller; see [`Identity::since`].
const SINCE: &str = "cfgstore-from-since";
/// What the caller's data began with; see [`State::origin`](cfgstore_store::State::origin).
const ORIGIN: &str = "cfgstore-origin";
/// Of a refusal: which check failed.
const REFUSAL: &str = "cfgstore-refusal";
/// Of a refusal of a member that the refusing one doesn't know: index of the membership by which it judged.
const MEMBERSHIP_INDEX: &str = "cfgstore-membership-index";

const PROTOCOL_VERSION: &str = "2";
/// Distinct refusals that are logged; more are not, so that nobody can fill the memory with them.
const LOGGED_REFUSALS: usize = 64;

/// The id of the member that a checked call comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct From(pub(crate) u64);

/// Why other members will have nothing to do with this one, for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// It was removed from the cluster.
    Removed,
    /// Its data folder is not the one with which it joined.
    AnotherLife(String),
}

/// A request that says who sends it, and to whom. `origin` is what the sender's state began with.
pub(crate) fn request<T>(identity: &Identity, origin: u64, to: u64, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    metadata.insert(PROTOCOL, MetadataValue::from_static(PROTOCOL_VERSION));
    metadata.insert(CLUSTER, hex(identity.owner.group_id));
    metadata.insert(FROM, hex(identity.owner.member_id));
    metadata.insert(LIFE, hex(identity.life));
    metadata.insert(TO, hex(to));
    metadata.insert(ORIGIN, hex(origin));
    metadata.insert(SINCE, hex(identity.since));
    request
}

fn hex(number: u64) -> MetadataValue<Ascii> {
    MetadataValue::try_from(format!("{number:016x}")).expect("hexadecimal digits are ASCII")
}

fn number(metadata: &MetadataMap, key: &'static str) -> Option<u64> {
    u64::from_str_radix(metadata.get(key)?.to_str().ok()?, 16).ok()
}

/// The words of a member that refused a call; `None` if the call failed for another reason.
pub(crate) fn refusal(status: &Status) -> Option<&str> {
    status.metadata().get(REFUSAL).map(|_| status.message())
}

/// Whether a refusal of this member is for good. A member that judges by a membership from before this one was added has
/// only not learnt of it yet: see [`Identity::since`].
pub(crate) fn refused(status: &Status, identity: &Identity) -> Option<Refused> {
    let metadata = status.metadata();
    match metadata.get(REFUSAL)?.to_str().ok()? {
        "life" => Some(Refused::AnotherLife(status.message().to_owned())),
        "member" => {
            let judged_by = number(metadata, MEMBERSHIP_INDEX)?;
            (judged_by > identity.since).then_some(Refused::Removed)
        }
        _ => None,
    }
}

/// Checks calls of other members.
pub(crate) struct Gate {
    identity: Identity,
    published: Published,
    logged: LoggedOnce,
}

impl Gate {
    pub(crate) fn new(identity: Identity, published: Published) -> Self {
        Self {
            identity,
            published,
            logged: LoggedOnce::default(),
        }
    }

    /// Lets a call pass, with [`From`] in its extensions, or refuses it.
    pub(crate) fn check(&self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self.caller(request.metadata()) {
            Ok(from) => {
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

    fn caller(&self, metadata: &MetadataMap) -> Result<From, Status> {
        let own = &self.identity.owner;
        let protocol = metadata.get(PROTOCOL).and_then(|value| value.to_str().ok());
        if protocol != Some(PROTOCOL_VERSION) {
            let text = format!(
                "peer protocol mismatch: the caller speaks version {}, this member speaks {PROTOCOL_VERSION}; run versions \
                 of cfgstore that fit together",
                protocol.unwrap_or("none")
            );
            return Err(refuse("protocol", text));
        }
        let field = |key| {
            number(metadata, key)
                .ok_or_else(|| refuse("protocol", format!("the call has no valid metadata {key}")))
        };
        let (cluster, from, life, to) = (field(CLUSTER)?, field(FROM)?, field(LIFE)?, field(TO)?);
        if cluster != own.group_id {
            let text = format!(
                "cluster ID mismatch: the caller belongs to cluster {cluster:016x}, this member to {:016x}",
                own.group_id
            );
            return Err(refuse("cluster", text));
        }
        if to != own.member_id {
            let text = format!(
                "member ID mismatch: the caller looks for member {to:016x}, this is {:016x}; check the peer URLs",
                own.member_id
            );
            return Err(refuse("to", text));
        }
        let position = self.published.position();
        let membership = position.membership;
        let Some(judged_by) = membership.log_id().as_ref().map(|log_id| log_id.index) else {
            // A new member knows nobody yet.
            return Ok(From(from));
        };
        let origin = position.state.origin();
        // Members of older versions don't say what their data began with.
        if number(metadata, ORIGIN).is_some_and(|theirs| theirs != origin) {
            let text = match (origin, number(metadata, ORIGIN)) {
                (0, _) => format!(
                    "member {from:016x} was restored from a backup, and the others of cluster {cluster:016x} began without data: stop \
                     them all, and restore each from the same backup"
                ),
                (_, Some(0)) => format!(
                    "member {from:016x} has not got the backup that cluster {cluster:016x} was restored from: the leader sends it"
                ),
                _ => format!(
                    "member {from:016x} was restored from another backup than member {to:016x}: stop all members of cluster \
                     {cluster:016x}, and restore each from the same backup"
                ),
            };
            return Err(refuse("origin", text));
        }
        let Some(node) = membership.membership().get_node(&from) else {
            // A caller that joined later than this membership was made may lead, and bring this member up to date.
            if number(metadata, SINCE).is_some_and(|since| since > judged_by) {
                return Ok(From(from));
            }
            let text = format!("member {from:016x} is not in cluster {cluster:016x}");
            let mut status = refuse("member", text);
            status.metadata_mut().insert(MEMBERSHIP_INDEX, hex(judged_by));
            return Err(status);
        };
        let recorded = node.life;
        if recorded != 0 && recorded != life {
            let text = format!(
                "member {from:016x} joined with data folder {recorded:016x}, the caller has {life:016x}: a member that lost its \
                 data must be removed and added anew, since it may have forgotten its votes"
            );
            return Err(refuse("life", text));
        }
        Ok(From(from))
    }
}

/// Remembers which messages were logged, so that each is logged once; of many, only the first ones are.
#[derive(Default)]
pub(crate) struct LoggedOnce(Mutex<HashSet<String>>);

impl LoggedOnce {
    /// Whether to log the message.
    pub(crate) fn is_new(&self, text: &str) -> bool {
        let mut logged = self.0.lock().ignore_poison();
        logged.len() < LOGGED_REFUSALS && logged.insert(text.to_owned())
    }
}

/// Who makes a call that [`Gate`] let pass.
pub(crate) fn caller<T>(request: &Request<T>) -> Result<u64, Status> {
    let from = request.extensions().get::<From>();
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

    use cfgstore_store::{Ancestor, Store};

    use super::*;
    use crate::position::Position;
    use crate::raft::types::{MemberNode, Membership, StoredMembership, from_wal_id};
    use crate::wal::format::LogId;
    use crate::wal::log::Owner;

    fn identity(group_id: u64, member_id: u64, life: u64) -> Identity {
        Identity {
            owner: Owner { group_id, member_id },
            life,
            since: 0,
        }
    }

    /// A store that was restored from a backup of this one; 0: that was begun without data.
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

    /// Member 1 of cluster 9, which knows of member 2 with life 22 by entry 5.
    fn gate_with(backup_of: u64) -> Gate {
        let log_id = LogId {
            term: 1,
            leader: 1,
            index: 5,
        };
        let node = |life| MemberNode {
            life,
            ..MemberNode::default()
        };
        let nodes = BTreeMap::from([(1, node(11)), (2, node(22)), (3, node(0))]);
        let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes).unwrap();
        let position = Position {
            log_id: Some(log_id),
            membership: std::sync::Arc::new(StoredMembership::new(Some(from_wal_id(log_id)), membership)),
            state: std::sync::Arc::new(store(backup_of).state()),
        };
        Gate::new(identity(9, 1, 11), Published::new(position))
    }

    fn gate() -> Gate {
        gate_with(0)
    }

    fn refusal(from: Identity, to: u64) -> Status {
        gate().check(request(&from, 0, to, ())).unwrap_err()
    }

    #[test]
    fn those_who_belong_pass() {
        let passed = gate().check(request(&identity(9, 2, 22), 0, 1, ())).unwrap();
        assert_eq!(passed.extensions().get::<From>().unwrap().0, 2);
        // Its life is not recorded yet.
        gate().check(request(&identity(9, 3, 33), 0, 1, ())).unwrap();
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
        let nobody = gate().check(Request::new(())).unwrap_err();
        assert!(nobody.message().contains("speaks version none"));
        for status in [other_cluster, other_member, nobody] {
            assert_eq!(refused(&status, &identity(9, 2, 22)), None, "not for good");
        }
    }

    #[test]
    fn a_member_with_another_folder_learns_that_it_is_not_the_one_it_was() {
        let status = refusal(identity(9, 2, 23), 1);
        assert!(
            status
                .message()
                .contains("folder 0000000000000016, the caller has 0000000000000017")
        );
        assert!(matches!(
            refused(&status, &identity(9, 2, 23)),
            Some(Refused::AnotherLife(_))
        ));
    }

    /// Of the gate's membership it is not known whether member 4 had been added before it was made.
    fn fourth(since: u64) -> Identity {
        Identity {
            since,
            ..identity(9, 4, 44)
        }
    }

    #[test]
    fn a_member_that_joined_later_passes() {
        let passed = gate().check(request(&fourth(6), 0, 1, ())).unwrap();
        assert_eq!(passed.extensions().get::<From>().unwrap().0, 4);
    }

    #[test]
    fn only_who_knows_more_can_say_that_a_member_was_removed() {
        let status = refusal(fourth(4), 1);
        assert!(status.message().contains("0000000000000004 is not in cluster"));
        assert_eq!(refused(&status, &fourth(4)), Some(Refused::Removed));
        // One that joins, and is asked by nobody yet, may itself ask a member that lags.
        assert_eq!(refused(&status, &fourth(6)), None);
    }

    #[test]
    fn members_with_other_data_are_kept_apart() {
        let from = identity(9, 2, 22);
        let check = |ours, theirs| {
            let theirs = store(theirs).state().origin();
            gate_with(ours).check(request(&from, theirs, 1, ()))
        };
        check(7, 7).unwrap();
        for (ours, theirs) in [(7, 8), (7, 0), (0, 7)] {
            let status = check(ours, theirs).unwrap_err();
            assert!(status.message().contains("backup"), "{status}");
            assert_eq!(refused(&status, &from), None);
        }
        // A member without data takes what it is sent.
        let empty = Position::initial(store(0).state());
        let gate = Gate::new(identity(9, 1, 11), Published::new(empty));
        gate.check(request(&from, store(7).state().origin(), 1, ()))
            .unwrap();
    }

    #[test]
    fn each_refusal_is_logged_once_and_not_without_limit() {
        let gate = gate();
        for cluster in 0..1000 {
            for _ in 0..2 {
                assert!(
                    gate.check(request(&identity(1000 + cluster, 2, 22), 0, 1, ()))
                        .is_err()
                );
            }
        }
        assert_eq!(gate.logged.0.lock().unwrap().len(), LOGGED_REFUSALS);
    }
}
