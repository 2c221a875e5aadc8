//! Simulated ZooKeeper clients. A connection opens a session or takes one over, possibly while its former
//! connection still writes. It then creates numbered ephemeral nodes in ordered groups.

use std::ops::Range;

use cfgstore_store::tree::{
    Acl, AclEntry, Create, Id, NodeKind, Op, OpOutcome, Session, TreeCommand, TreeError, TreeWrite,
};
use cfgstore_store::{Caller, CommandError, Outcome};
use rand::seq::IteratorRandom;

use super::checks::{self, SessionWrite};
use super::clock;
use super::workload::{LEASES, pause};
use super::world::random;
use crate::Member;

const ALL_PERMISSIONS: i32 = 31;

struct Connection<'a> {
    member: &'a Member,
    id: i64,
    owner: u64,
}

pub(super) async fn run(member: Member) {
    loop {
        pause(1_000, 10_000).await;
        if member.state().tree().is_none() {
            // With the empty prefix, the keys of all other clients are nodes too.
            let prefix = "".into();
            propose(&member, TreeCommand::Enable { prefix, limit: 16 }).await;
        } else if let Some(connection) = Connection::open(&member).await {
            connection.serve().await;
        }
    }
}

/// Returns whether the command is known to have succeeded.
async fn propose(member: &Member, command: TreeCommand) -> bool {
    let applied = member.propose(Caller::internal(), command.into()).await;
    applied.is_ok_and(|applied| applied.result.is_ok())
}

impl Connection<'_> {
    async fn open(member: &Member) -> Option<Connection<'_>> {
        let (state, owner) = (member.state(), random(1, u64::MAX));
        let sessions = state.leases().filter(|lease| lease.session().is_some());
        let resumed = sessions.choose(&mut rand::rng()).filter(|_| random(0, 2) == 0);
        let id = resumed.map_or_else(|| random(LEASES, 1 << 55) as i64, |lease| lease.id);
        let session = Session {
            owner,
            timeout_ms: random(3_000, 8_000) as u32,
            ..Session::default()
        };
        let command = match resumed {
            Some(_) => TreeCommand::SessionMove { id, owner },
            None => TreeCommand::SessionOpen { id, session },
        };
        propose(member, command)
            .await
            .then_some(Connection { member, id, owner })
    }

    /// Writes for a while, and then closes or abandons the session. Any failure ends the connection.
    async fn serve(&self) {
        let Connection { member, id, owner } = *self;
        let mut next = 0;
        for _ in 0..random(1, 6) {
            let end = next + random(1, 4);
            if !self.renew().await || !self.write(next..end).await {
                return;
            }
            next = end;
            pause(100, 2_500).await;
        }
        if random(0, 2) == 0 {
            checks::closing(id);
            propose(member, TreeCommand::SessionClose { id, owner }).await;
        }
    }

    async fn renew(&self) -> bool {
        let requested_ms = clock::world_ms();
        // A member's request often includes a session that no longer exists.
        match self.member.renew_leases(vec![-1, self.id]).await.as_deref() {
            Ok(&[0, ttl_secs]) if ttl_secs > 0 => {
                checks::renewed(self.id, requested_ms, ttl_secs);
                true
            }
            _ => false,
        }
    }

    /// Proposes one group and returns whether all of it is known to have succeeded.
    async fn write(&self, numbers: Range<u64>) -> bool {
        let (owner, group_end) = (self.owner, numbers.end);
        let writes = numbers.map(move |number| SessionWrite {
            owner,
            number,
            group_end,
        });
        let commands: Vec<_> = writes.clone().map(|write| self.create(write).into()).collect();
        let min_revision = checks::min_revision();
        let results = match self.member.propose_in_order(&Caller::internal(), &commands).await {
            Ok(results) => results,
            Err(error) => {
                if !error.maybe_committed() {
                    writes.for_each(|write| checks::refused(write.value()));
                }
                return false;
            }
        };
        for (write, applied) in writes.zip(results) {
            match applied.result {
                Ok(Outcome::Tree(outcome)) => {
                    let Ok([OpOutcome::Create { path, .. }]) = outcome.result.as_deref() else {
                        panic!("a node was not created: {outcome:?}");
                    };
                    checks::wrote(
                        min_revision,
                        applied.revision,
                        &path.as_bytes()[1..],
                        &write.value(),
                    );
                }
                Err(CommandError::Tree(TreeError::SessionExpired | TreeError::SessionMoved)) => {
                    checks::refused(write.value());
                    return false;
                }
                other => panic!("a node was not created: {other:?}"),
            }
        }
        true
    }

    fn create(&self, write: SessionWrite) -> TreeCommand {
        TreeCommand::Write(TreeWrite {
            session: self.id,
            owner: self.owner,
            ids: Default::default(),
            ops: vec![Op::Create(Create {
                path: format!("/session-{}-", self.id),
                data: Some(write.value()),
                acl: Acl::from_iter([AclEntry {
                    perms: ALL_PERMISSIONS,
                    id: Id::new("world", "anyone"),
                }]),
                kind: NodeKind::Ephemeral { owner: self.id },
                sequential: true,
            })],
        })
    }
}
