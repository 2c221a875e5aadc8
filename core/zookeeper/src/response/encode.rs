//! Encoding of responses.

use super::{OpResult, ReplyHeader, Response};
use crate::jute::{NO_OPERATION, Writer};
use crate::{ErrorCode, opcode};

impl ReplyHeader {
    /// Starts a frame with this header.
    pub(crate) fn start(self, output: &mut Vec<u8>) -> Writer<'_> {
        let mut writer = Writer::frame(output);
        writer
            .i32(self.xid)
            .i64(self.zxid)
            .i32(self.error.map_or(0, ErrorCode::code));
        writer
    }
}

impl ErrorCode {
    /// Appends the frame that refuses request `xid` to `output`.
    pub fn encode(self, xid: i32, zxid: i64, output: &mut Vec<u8>) {
        let error = Some(self);
        ReplyHeader { xid, zxid, error }.start(output);
    }
}

impl Response<'_> {
    /// Appends the frame that responds to request `xid` to `output`.
    pub fn encode(&self, xid: i32, zxid: i64, output: &mut Vec<u8>) {
        let error = None;
        let writer = &mut ReplyHeader { xid, zxid, error }.start(output);
        match self {
            Self::Empty => writer,
            Self::Path(path) => writer.string(path),
            Self::Created { path, stat } => writer.string(path).stat(stat),
            Self::Stat(stat) => writer.stat(stat),
            Self::Data { data, stat } => writer.buffer(*data).stat(stat),
            Self::Acl { acl, stat } => writer.acl(acl).stat(stat),
            Self::Children { names, stat: None } => writer.strings(names),
            Self::Children {
                names,
                stat: Some(stat),
            } => writer.strings(names).stat(stat),
            Self::Ephemerals(paths) => writer.strings(paths),
            Self::Count(count) => writer.i32(*count),
            Self::Multi(results) => writer.multi(results, Writer::result),
            Self::WatchAdded => writer.i32(0),
            Self::Identities(identities) => writer.list(identities, |writer, identity| {
                writer.string(identity.scheme).string(identity.user)
            }),
        };
    }
}

impl Writer<'_> {
    fn result(&mut self, result: &OpResult<'_>) -> &mut Self {
        match result {
            OpResult::Created { path, stat: None } => self.multi_header(opcode::CREATE, 0).string(path),
            OpResult::Created {
                path,
                stat: Some(stat),
            } => self.multi_header(opcode::CREATE2, 0).string(path).stat(stat),
            OpResult::Deleted => self.multi_header(opcode::DELETE, 0),
            OpResult::DataSet(stat) => self.multi_header(opcode::SET_DATA, 0).stat(stat),
            OpResult::Checked => self.multi_header(opcode::CHECK, 0),
            OpResult::Data { data, stat } => self.multi_header(opcode::GET_DATA, 0).buffer(*data).stat(stat),
            OpResult::Children(names) => self.multi_header(opcode::GET_CHILDREN, 0).strings(names),
            OpResult::RolledBack => self.multi_header(NO_OPERATION, 0).i32(0),
            OpResult::Failed(error) => self.multi_header(NO_OPERATION, error.code()).i32(error.code()),
        }
    }
}
