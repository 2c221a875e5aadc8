//! Decoding of responses.

use super::{Identity, OpResult, ReplyHeader, Response};
use crate::jute::{NO_OPERATION, Reader};
use crate::{DecodeError, ErrorCode, opcode};

impl ReplyHeader {
    /// Splits a frame into its header and its body.
    pub fn decode(frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader(frame);
        let (xid, zxid, error) = (reader.i32()?, reader.i64()?, ErrorCode::from_code(reader.i32()?));
        Ok((Self { xid, zxid, error }, reader.0))
    }
}

impl<'a> Response<'a> {
    /// Decodes the bytes after a [`ReplyHeader`] that reports the success of a request with this opcode.
    pub fn decode(opcode: i32, body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(body);
        Ok(match opcode {
            opcode::CREATE | opcode::SYNC => Self::Path(reader.string()?),
            opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => Self::Created {
                path: reader.string()?,
                stat: reader.stat()?,
            },
            opcode::EXISTS | opcode::SET_DATA | opcode::SET_ACL => Self::Stat(reader.stat()?),
            opcode::GET_DATA => Self::Data {
                data: reader.buffer()?,
                stat: reader.stat()?,
            },
            opcode::GET_ACL => Self::Acl {
                acl: reader.acl()?,
                stat: reader.stat()?,
            },
            opcode::GET_CHILDREN => Self::Children {
                names: reader.strings()?,
                stat: None,
            },
            opcode::GET_CHILDREN2 => Self::Children {
                names: reader.strings()?,
                stat: Some(reader.stat()?),
            },
            opcode::GET_EPHEMERALS => Self::Ephemerals(reader.strings()?),
            opcode::GET_ALL_CHILDREN_NUMBER => Self::Count(reader.i32()?),
            opcode::MULTI | opcode::MULTI_READ => Self::Multi(reader.multi(result)?),
            opcode::ADD_WATCH => reader.i32().map(|_| Self::WatchAdded)?,
            opcode::WHO_AM_I => Self::Identities(reader.list(|reader| {
                Ok(Identity {
                    scheme: reader.string()?,
                    user: reader.string()?,
                })
            })?),
            _ => Self::Empty,
        })
    }
}

fn result<'a>(opcode: i32, reader: &mut Reader<'a>) -> Result<Option<OpResult<'a>>, DecodeError> {
    Ok(Some(match opcode {
        opcode::CREATE => OpResult::Created {
            path: reader.string()?,
            stat: None,
        },
        opcode::CREATE2 => OpResult::Created {
            path: reader.string()?,
            stat: Some(reader.stat()?),
        },
        opcode::DELETE => OpResult::Deleted,
        opcode::SET_DATA => OpResult::DataSet(reader.stat()?),
        opcode::CHECK => OpResult::Checked,
        opcode::GET_DATA => OpResult::Data {
            data: reader.buffer()?,
            stat: reader.stat()?,
        },
        opcode::GET_CHILDREN => OpResult::Children(reader.strings()?),
        NO_OPERATION => ErrorCode::from_code(reader.i32()?).map_or(OpResult::RolledBack, OpResult::Failed),
        _ => return Ok(None),
    }))
}
