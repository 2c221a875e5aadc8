//! Writes. A connection proposes one group of them at a time, which keeps their order.

use std::cmp::Ordering;

use cfgstore_store::tree::{Op, OpFailure, OpOutcome, TreeCommand, TreeError, TreeWrite};
use cfgstore_store::{Command, CommandError, Outcome};
use cfgstore_zookeeper::{ErrorCode, OpResult, Response, Write};

use super::connection::Connection;
use super::convert;
use super::end::End;
use super::transport::Events;

/// The limits of a group. A larger request forms a group by itself.
const MAX_GROUP_REQUESTS: usize = 256;
const MAX_GROUP_BYTES: usize = 256 << 10;

/// Consecutive write requests of one connection.
#[derive(Default)]
pub(super) struct Group {
    commands: Vec<Command>,
    requests: Vec<Pending>,
    bytes: usize,
}

impl Group {
    pub fn has_room(&self, bytes: usize) -> bool {
        self.commands.len() < MAX_GROUP_REQUESTS && self.bytes + bytes <= MAX_GROUP_BYTES
    }
}

/// What the response needs to know of a request besides its command.
struct Pending {
    xid: i32,
    is_multi: bool,
    /// The sorted indexes of the creations whose results include a `Stat`.
    with_stat: Vec<usize>,
}

impl Pending {
    fn result<'a>(&self, index: usize, outcome: &'a OpOutcome) -> OpResult<'a> {
        match outcome {
            OpOutcome::Create { path, stat } => OpResult::Created {
                path,
                stat: self.with_stat.binary_search(&index).is_ok().then_some(*stat),
            },
            OpOutcome::Delete => OpResult::Deleted,
            OpOutcome::SetData(stat) | OpOutcome::SetAcl(stat) => OpResult::DataSet(*stat),
            OpOutcome::Check => OpResult::Checked,
        }
    }

    fn success<'a>(&self, outcomes: &'a [OpOutcome]) -> Response<'a> {
        let mut results = (0..)
            .zip(outcomes)
            .map(|(index, outcome)| self.result(index, outcome));
        if self.is_multi {
            return Response::Multi(results.collect());
        }
        match results.next() {
            Some(OpResult::Created { path, stat: None }) => Response::Path(path),
            Some(OpResult::Created {
                path,
                stat: Some(stat),
            }) => Response::Created { path, stat },
            Some(OpResult::DataSet(stat)) => Response::Stat(stat),
            _ => Response::Empty,
        }
    }

    fn failure(&self, ops: &[Op], failed: usize, error: ErrorCode) -> Result<Response<'static>, ErrorCode> {
        if !self.is_multi || ops.is_empty() {
            return Err(error);
        }
        let results = (0..ops.len()).map(|index| match index.cmp(&failed) {
            Ordering::Less => OpResult::RolledBack,
            Ordering::Equal => OpResult::Failed(error),
            Ordering::Greater => OpResult::Failed(ErrorCode::RuntimeInconsistency),
        });
        Ok(Response::Multi(results.collect()))
    }
}

impl Connection<'_> {
    /// Adds a request of `bytes` bytes to the group.
    pub fn queue_write(&mut self, xid: i32, writes: &[Write<'_>], is_multi: bool, bytes: usize) {
        let session = self.link.session_id;
        let write = TreeWrite {
            session,
            owner: self.link.id,
            ids: self.identity.ids().clone(),
            ops: writes.iter().map(|write| convert::op(write, session)).collect(),
        };
        let with_stat = (0..writes.len())
            .filter(|&index| matches!(&writes[index], Write::Create(create) if create.with_stat))
            .collect();
        self.group.commands.push(TreeCommand::Write(write).into());
        self.group.requests.push(Pending {
            xid,
            is_multi,
            with_stat,
        });
        self.group.bytes += bytes;
    }

    /// Proposes the group and responds to its requests. If their fate is unknown, the connection ends, which
    /// is how ZooKeeper reports that a write may have been applied.
    pub async fn commit(&mut self) -> Result<(), End> {
        if self.group.commands.is_empty() {
            return Ok(());
        }
        let Group {
            commands, requests, ..
        } = std::mem::take(&mut self.group);
        let proposal = Box::pin(self.zk.ctx.propose_tree_writes(self.identity.caller(), &commands));
        let results = self.transport.during(Events::Send, proposal).await?;
        let results = results.map_err(|status| End::cluster(status.message()))?;
        for ((request, command), result) in requests.iter().zip(&commands).zip(results) {
            let (index, error) = match result {
                Ok(Outcome::Tree(outcome)) => {
                    self.zxid = self.zxid.max(outcome.zxid);
                    self.dispatched(self.zxid).await?;
                    match outcome.result {
                        Ok(outcomes) => {
                            self.respond(request.xid, Ok(request.success(&outcomes)));
                            continue;
                        }
                        Err(OpFailure { index, error }) => (index, convert::error(error)),
                    }
                }
                Ok(_) => return Err(End::cluster("the outcome does not match the command")),
                Err(error) => (0, refusal(error)?),
            };
            let ops = command.tree_ops();
            if let (ErrorCode::NoAuth, Some(op)) = (error, ops.get(index)) {
                let (name, path) = describe(op);
                self.identity.audit_refusal(&self.zk.ctx, name, path);
            }
            self.respond(request.xid, request.failure(ops, index, error));
        }
        Ok(())
    }
}

/// Returns the name and the path of an operation, for the audit log.
fn describe(op: &Op) -> (&'static str, &str) {
    match op {
        Op::Create(create) => ("create", &create.path),
        Op::Delete { path, .. } => ("delete", path),
        Op::SetData { path, .. } => ("setData", path),
        Op::SetAcl { path, .. } => ("setACL", path),
        Op::Check { path, .. } => ("check", path),
    }
}

/// Returns the error for a command that the store refused as a whole.
fn refusal(error: CommandError) -> Result<ErrorCode, End> {
    match error {
        CommandError::Tree(TreeError::SessionExpired | TreeError::SessionMoved) => Err(End::SessionLost),
        CommandError::SchemasChanged { .. } => Err(End::cluster(error)),
        CommandError::Tree(error) => Ok(convert::error(error)),
        CommandError::Auth(_) => Ok(ErrorCode::NoAuth),
        CommandError::NoSpace => Ok(ErrorCode::QuotaExceeded),
        CommandError::Corrupt => Ok(ErrorCode::SystemError),
        _ => Ok(ErrorCode::BadArguments),
    }
}
