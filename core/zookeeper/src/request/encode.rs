//! Encoding of requests.

use super::{Create, Read, Request, SetWatches, Write};
use crate::jute::Writer;
use crate::{CreateMode, opcode};

/// The error code in the header of an operation that has not run yet.
const NO_RESULT: i32 = -1;

impl Request<'_> {
    /// Returns the opcode with which the request is encoded.
    pub fn opcode(&self) -> i32 {
        match self {
            Self::Write(write) => write.opcode(),
            Self::Multi(_) => opcode::MULTI,
            Self::Read(read) => read.opcode(),
            Self::MultiRead(_) => opcode::MULTI_READ,
            Self::Sync { .. } => opcode::SYNC,
            Self::Ping => opcode::PING,
            Self::Auth { .. } => opcode::AUTH,
            Self::SetWatches(watches) if watches.has_persistent() => opcode::SET_WATCHES2,
            Self::SetWatches(_) => opcode::SET_WATCHES,
            Self::AddWatch { .. } => opcode::ADD_WATCH,
            Self::CheckWatches { .. } => opcode::CHECK_WATCHES,
            Self::RemoveWatches { .. } => opcode::REMOVE_WATCHES,
            Self::WhoAmI => opcode::WHO_AM_I,
            Self::Reconfig => opcode::RECONFIG,
            Self::Sasl => opcode::SASL,
            Self::CloseSession => opcode::CLOSE_SESSION,
        }
    }

    /// Appends the frame to `output`.
    pub fn encode(&self, xid: i32, output: &mut Vec<u8>) {
        let mut frame = Writer::frame(output);
        let writer = frame.i32(xid).i32(self.opcode());
        match self {
            Self::Write(write) => writer.write_operation(write),
            Self::Multi(writes) => writer.multi(writes, |writer, write| {
                writer
                    .multi_header(write.opcode(), NO_RESULT)
                    .write_operation(write)
            }),
            Self::Read(read) => writer.read_operation(read),
            Self::MultiRead(reads) => writer.multi(reads, |writer, read| {
                writer.multi_header(read.opcode(), NO_RESULT).read_operation(read)
            }),
            Self::Sync { path } => writer.string(path),
            Self::Auth { scheme, credentials } => writer.i32(0).string(scheme).buffer(Some(credentials)),
            Self::SetWatches(watches) => writer.watches(watches),
            Self::AddWatch { path, mode } => writer.string(path).i32(*mode as i32),
            Self::CheckWatches { path, kind } | Self::RemoveWatches { path, kind } => {
                writer.string(path).i32(*kind as i32)
            }
            Self::Ping | Self::WhoAmI | Self::Reconfig | Self::Sasl | Self::CloseSession => writer,
        };
    }
}

impl Write<'_> {
    fn opcode(&self) -> i32 {
        match self {
            Self::Create(create) if create.ttl_ms.is_some() => opcode::CREATE_TTL,
            Self::Create(create) if !create.with_stat => opcode::CREATE,
            Self::Create(create) if create.flags == CreateMode::Container as i32 => opcode::CREATE_CONTAINER,
            Self::Create(_) => opcode::CREATE2,
            Self::Delete { .. } => opcode::DELETE,
            Self::SetData { .. } => opcode::SET_DATA,
            Self::SetAcl { .. } => opcode::SET_ACL,
            Self::Check { .. } => opcode::CHECK,
        }
    }
}

impl Read<'_> {
    fn opcode(&self) -> i32 {
        match self {
            Self::Exists { .. } => opcode::EXISTS,
            Self::GetData { .. } => opcode::GET_DATA,
            Self::GetAcl { .. } => opcode::GET_ACL,
            Self::GetChildren { with_stat: false, .. } => opcode::GET_CHILDREN,
            Self::GetChildren { with_stat: true, .. } => opcode::GET_CHILDREN2,
            Self::GetEphemerals { .. } => opcode::GET_EPHEMERALS,
            Self::GetAllChildrenNumber { .. } => opcode::GET_ALL_CHILDREN_NUMBER,
        }
    }
}

impl SetWatches<'_> {
    fn has_persistent(&self) -> bool {
        !self.persistent.is_empty() || !self.recursive.is_empty()
    }
}

impl Writer<'_> {
    fn write_operation(&mut self, write: &Write<'_>) -> &mut Self {
        match write {
            Write::Create(create) => self.create(create),
            Write::Delete { path, version } | Write::Check { path, version } => {
                self.string(path).i32(*version)
            }
            Write::SetData { path, data, version } => self.string(path).buffer(*data).i32(*version),
            Write::SetAcl { path, acl, version } => self.string(path).acl(acl).i32(*version),
        }
    }

    fn create(&mut self, create: &Create<'_>) -> &mut Self {
        self.string(create.path)
            .buffer(create.data)
            .acl(&create.acl)
            .i32(create.flags);
        if let Some(ttl_ms) = create.ttl_ms {
            self.i64(ttl_ms);
        }
        self
    }

    fn read_operation(&mut self, read: &Read<'_>) -> &mut Self {
        match *read {
            Read::Exists { path, watch }
            | Read::GetData { path, watch }
            | Read::GetChildren { path, watch, .. } => self.string(path).bool(watch),
            Read::GetAcl { path } | Read::GetAllChildrenNumber { path } => self.string(path),
            Read::GetEphemerals { prefix } => self.string(prefix),
        }
    }

    fn watches(&mut self, watches: &SetWatches<'_>) -> &mut Self {
        self.i64(watches.relative_zxid)
            .strings(&watches.data)
            .strings(&watches.exist)
            .strings(&watches.child);
        if watches.has_persistent() {
            self.strings(&watches.persistent).strings(&watches.recursive);
        }
        self
    }
}
