//! Reads. A small one runs on the serving thread, and a large one is repeated on a worker.

use cfgstore_server::zookeeper::Identity;
use cfgstore_store::State;
use cfgstore_store::tree::{Acl, Reader, TreeError};
use cfgstore_zookeeper::{ErrorCode, OpResult, Read, Request, RequestHeader, Response, Stat};

use super::connection::{Connection, encode};
use super::convert;
use super::end::End;
use super::transport::Events;
use super::watches::Kind;

/// The number of nodes that a request may visit, and the size of the names and data that it may return.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Allowance {
    nodes: usize,
    bytes: usize,
}

const INLINE: Allowance = Allowance {
    nodes: 256,
    bytes: 1 << 20,
};
const ON_WORKER: Allowance = Allowance {
    nodes: 2_000_000,
    bytes: 64 << 20,
};

/// The error of a request that exceeds its allowance.
const TOO_LARGE: ErrorCode = ErrorCode::MarshallingError;

impl Allowance {
    fn spend(&mut self, nodes: usize, bytes: usize) -> Result<(), ErrorCode> {
        self.nodes = self.nodes.checked_sub(nodes).ok_or(TOO_LARGE)?;
        self.bytes = self.bytes.checked_sub(bytes).ok_or(TOO_LARGE)?;
        Ok(())
    }
}

/// Returns the tree as `identity` may see it.
pub(super) fn reader<'a>(state: &'a State, identity: &'a Identity) -> Result<Reader<'a>, ErrorCode> {
    let tree = state.tree().ok_or(ErrorCode::SystemError)?;
    tree.reader(identity.caller(), identity.ids())
        .map_err(|_| ErrorCode::NoAuth)
}

impl Connection<'_> {
    /// Serves a read or a `multiRead`, which was decoded from `header` and `body`.
    pub async fn read(
        &mut self,
        header: RequestHeader,
        body: &[u8],
        request: &Request<'_>,
    ) -> Result<(), End> {
        let session_id = self.link.session_id;
        let state = {
            let mut view = self.view().await?;
            let state = view.state.clone();
            let mut owned = Owned::default();
            let response = reader(&state, &self.identity).and_then(|reader| {
                if let Some((kind, path)) = watch_of(&reader, request) {
                    view.watches().add(self.link.id, kind, path)?;
                }
                run(&reader, request, session_id, INLINE, &mut owned)
            });
            if !matches!(response, Err(TOO_LARGE)) {
                encode(header.xid, self.zxid, &response, self.transport.response());
                self.audit(request, first_refusal(&response));
                return Ok(());
            }
            state
        };
        let (body, identity, zxid) = (body.to_vec(), self.identity.clone(), self.zxid);
        let work = Box::pin(self.zk.hub.workers.run_when_free(move || {
            let request = Request::decode(header.opcode, &body).expect("the request was decoded before");
            let (mut owned, mut output) = (Owned::default(), Vec::new());
            let response = reader(&state, &identity)
                .and_then(|reader| run(&reader, &request, session_id, ON_WORKER, &mut owned));
            encode(header.xid, zxid, &response, &mut output);
            (output, first_refusal(&response))
        }));
        // Later events must follow the response: a client drops the event of a watch that it has not recorded.
        let (response, refusal) = self
            .transport
            .during(Events::Hold, work)
            .await?
            .map_err(|_| End::Stopping)?;
        match self.transport.response() {
            output if output.is_empty() => *output = response,
            output => output.extend(response),
        }
        self.audit(request, refusal);
        Ok(())
    }

    /// Records that the operation at index `refusal` was not permitted.
    fn audit(&self, request: &Request<'_>, refusal: Option<usize>) {
        let read = match (request, refusal) {
            (Request::Read(read), Some(_)) => read,
            (Request::MultiRead(reads), Some(index)) if index < reads.len() => &reads[index],
            _ => return,
        };
        let (operation, path) = match *read {
            Read::Exists { path, .. } => ("exists", path),
            Read::GetData { path, .. } => ("getData", path),
            Read::GetAcl { path } => ("getACL", path),
            Read::GetChildren { path, .. } => ("getChildren", path),
            Read::GetEphemerals { prefix } => ("getEphemerals", prefix),
            Read::GetAllChildrenNumber { path } => ("getAllChildrenNumber", path),
        };
        self.identity.audit_refusal(&self.zk.ctx, operation, path);
    }
}

fn first_refusal(response: &Result<Response<'_>, ErrorCode>) -> Option<usize> {
    match response {
        Err(ErrorCode::NoAuth) => Some(0),
        Ok(Response::Multi(results)) => results
            .iter()
            .position(|result| matches!(result, OpResult::Failed(ErrorCode::NoAuth))),
        _ => None,
    }
}

/// Returns the watch that a request leaves. Only `exists` leaves one on a missing node.
fn watch_of<'r>(reader: &Reader<'_>, request: &Request<'r>) -> Option<(Kind, &'r str)> {
    match *request {
        Request::Read(Read::Exists { path, watch: true }) => {
            matches!(reader.exists(path), Ok(_) | Err(TreeError::NoNode)).then_some((Kind::Data, path))
        }
        Request::Read(Read::GetData { path, watch: true }) => {
            reader.data(path).is_ok().then_some((Kind::Data, path))
        }
        Request::Read(Read::GetChildren {
            path, watch: true, ..
        }) => reader.children(path).is_ok().then_some((Kind::Children, path)),
        _ => None,
    }
}

/// The parts of a response that it cannot borrow from the state.
#[derive(Default)]
struct Owned {
    acl: Option<Acl>,
    paths: Vec<String>,
}

fn run<'a, 's: 'a>(
    reader: &Reader<'s>,
    request: &Request<'_>,
    session_id: i64,
    mut allowance: Allowance,
    owned: &'a mut Owned,
) -> Result<Response<'a>, ErrorCode> {
    let read = match request {
        Request::Read(read) => *read,
        Request::MultiRead(reads) => return multi(reader, reads, allowance),
        _ => return Err(ErrorCode::Unimplemented),
    };
    Ok(match read {
        Read::Exists { path, .. } => Response::Stat(reader.exists(path).map_err(convert::error)?),
        Read::GetData { path, .. } => {
            let (data, stat) = data(reader, path, &mut allowance)?;
            Response::Data { data, stat }
        }
        Read::GetChildren { path, with_stat, .. } => {
            let (names, stat) = children(reader, path, &mut allowance)?;
            let stat = with_stat.then_some(stat);
            Response::Children { names, stat }
        }
        Read::GetAcl { path } => {
            let (acl, stat) = reader.acl(path).map_err(convert::error)?;
            Response::Acl {
                acl: convert::wire_acl(owned.acl.insert(acl)),
                stat,
            }
        }
        // The number of nodes that the prefix skips is not known in advance.
        Read::GetEphemerals { .. } if allowance == INLINE => return Err(TOO_LARGE),
        Read::GetEphemerals { prefix } => {
            for path in reader.ephemerals(session_id, prefix) {
                allowance.spend(1, path.len())?;
                owned.paths.push(path);
            }
            Response::Ephemerals(owned.paths.iter().map(String::as_str).collect())
        }
        Read::GetAllChildrenNumber { path } => {
            let count = reader.descendant_count(path).map_err(convert::error)?;
            Response::Count(count.try_into().unwrap_or(i32::MAX))
        }
    })
}

fn multi<'s>(
    reader: &Reader<'s>,
    reads: &[Read<'_>],
    mut allowance: Allowance,
) -> Result<Response<'s>, ErrorCode> {
    allowance.spend(reads.len(), 0)?;
    let mut results = Vec::with_capacity(reads.len());
    for read in reads {
        let result = match read {
            Read::GetData { path, .. } => {
                data(reader, path, &mut allowance).map(|(data, stat)| OpResult::Data { data, stat })
            }
            Read::GetChildren { path, .. } => {
                children(reader, path, &mut allowance).map(|(names, _)| OpResult::Children(names))
            }
            _ => Err(ErrorCode::Unimplemented),
        };
        if matches!(result, Err(TOO_LARGE)) {
            return Err(TOO_LARGE);
        }
        results.push(result.unwrap_or_else(OpResult::Failed));
    }
    Ok(Response::Multi(results))
}

fn data<'s>(
    reader: &Reader<'s>,
    path: &str,
    allowance: &mut Allowance,
) -> Result<(Option<&'s [u8]>, Stat), ErrorCode> {
    let (data, stat) = reader.data(path).map_err(convert::error)?;
    allowance.spend(0, data.map_or(0, <[u8]>::len))?;
    Ok((data, stat))
}

fn children<'s>(
    reader: &Reader<'s>,
    path: &str,
    allowance: &mut Allowance,
) -> Result<(Vec<&'s str>, Stat), ErrorCode> {
    let (names, stat) = reader.children(path).map_err(convert::error)?;
    allowance.spend(stat.num_children as usize, 0)?;
    let names = names.map(|name| allowance.spend(0, name.len()).map(|()| name));
    Ok((names.collect::<Result<_, _>>()?, stat))
}
