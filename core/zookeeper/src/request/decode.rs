//! Decoding of requests.

use super::{AddWatchMode, Create, Read, Request, RequestHeader, SetWatches, WatcherType, Write};
use crate::jute::Reader;
use crate::{DecodeError, opcode};

impl RequestHeader {
    /// Splits a frame into its header and its body.
    pub fn decode(frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader(frame);
        let (xid, opcode) = (reader.i32()?, reader.i32()?);
        Ok((Self { xid, opcode }, reader.0))
    }
}

impl<'a> Request<'a> {
    /// Decodes the bytes after a [`RequestHeader`] with this opcode.
    pub fn decode(opcode: i32, body: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(body);
        if let Some(read) = read(opcode, reader)? {
            return Ok(Self::Read(read));
        }
        if let Some(write) = write(opcode, reader)? {
            return Ok(Self::Write(write));
        }
        Ok(match opcode {
            opcode::MULTI => Self::Multi(reader.multi(|opcode, reader| match opcode {
                opcode::SET_ACL => Ok(None),
                _ => write(opcode, reader),
            })?),
            opcode::MULTI_READ => Self::MultiRead(reader.multi(|opcode, reader| match opcode {
                opcode::GET_DATA | opcode::GET_CHILDREN => read(opcode, reader),
                _ => Ok(None),
            })?),
            opcode::SYNC => Self::Sync {
                path: reader.string()?,
            },
            opcode::PING => Self::Ping,
            opcode::AUTH => {
                let _unused_type = reader.i32()?;
                Self::Auth {
                    scheme: reader.string()?,
                    credentials: reader.buffer()?.unwrap_or_default(),
                }
            }
            opcode::SET_WATCHES | opcode::SET_WATCHES2 => {
                Self::SetWatches(Box::new(set_watches(opcode, reader)?))
            }
            opcode::ADD_WATCH => Self::AddWatch {
                path: reader.string()?,
                mode: add_watch_mode(reader)?,
            },
            opcode::CHECK_WATCHES => Self::CheckWatches {
                path: reader.string()?,
                kind: watcher_type(reader)?,
            },
            opcode::REMOVE_WATCHES => Self::RemoveWatches {
                path: reader.string()?,
                kind: watcher_type(reader)?,
            },
            opcode::WHO_AM_I => Self::WhoAmI,
            opcode::RECONFIG => Self::Reconfig,
            opcode::SASL => Self::Sasl,
            opcode::CLOSE_SESSION => Self::CloseSession,
            _ => return Err(DecodeError::UnknownRequest(opcode)),
        })
    }
}

/// Returns `None` and consumes nothing if the opcode does not denote a read.
fn read<'a>(opcode: i32, reader: &mut Reader<'a>) -> Result<Option<Read<'a>>, DecodeError> {
    Ok(Some(match opcode {
        opcode::EXISTS => Read::Exists {
            path: reader.string()?,
            watch: reader.bool()?,
        },
        opcode::GET_DATA => Read::GetData {
            path: reader.string()?,
            watch: reader.bool()?,
        },
        opcode::GET_ACL => Read::GetAcl {
            path: reader.string()?,
        },
        opcode::GET_CHILDREN | opcode::GET_CHILDREN2 => Read::GetChildren {
            path: reader.string()?,
            watch: reader.bool()?,
            with_stat: opcode == opcode::GET_CHILDREN2,
        },
        opcode::GET_EPHEMERALS => Read::GetEphemerals {
            prefix: reader.string()?,
        },
        opcode::GET_ALL_CHILDREN_NUMBER => Read::GetAllChildrenNumber {
            path: reader.string()?,
        },
        _ => return Ok(None),
    }))
}

/// Returns `None` and consumes nothing if the opcode does not denote a write.
fn write<'a>(opcode: i32, reader: &mut Reader<'a>) -> Result<Option<Write<'a>>, DecodeError> {
    Ok(Some(match opcode {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            Write::Create(Create {
                path: reader.string()?,
                data: reader.buffer()?,
                acl: reader.acl()?,
                flags: reader.i32()?,
                ttl_ms: (opcode == opcode::CREATE_TTL).then(|| reader.i64()).transpose()?,
                with_stat: opcode != opcode::CREATE,
            })
        }
        opcode::DELETE => Write::Delete {
            path: reader.string()?,
            version: reader.i32()?,
        },
        opcode::SET_DATA => Write::SetData {
            path: reader.string()?,
            data: reader.buffer()?,
            version: reader.i32()?,
        },
        opcode::SET_ACL => Write::SetAcl {
            path: reader.string()?,
            acl: reader.acl()?,
            version: reader.i32()?,
        },
        opcode::CHECK => Write::Check {
            path: reader.string()?,
            version: reader.i32()?,
        },
        _ => return Ok(None),
    }))
}

fn set_watches<'a>(opcode: i32, reader: &mut Reader<'a>) -> Result<SetWatches<'a>, DecodeError> {
    let mut watches = SetWatches {
        relative_zxid: reader.i64()?,
        data: reader.strings()?,
        exist: reader.strings()?,
        child: reader.strings()?,
        ..SetWatches::default()
    };
    if opcode == opcode::SET_WATCHES2 {
        watches.persistent = reader.strings()?;
        watches.recursive = reader.strings()?;
    }
    Ok(watches)
}

fn add_watch_mode(reader: &mut Reader<'_>) -> Result<AddWatchMode, DecodeError> {
    reader.variant("watch mode", |code| match code {
        0 => Some(AddWatchMode::Persistent),
        1 => Some(AddWatchMode::Recursive),
        _ => None,
    })
}

fn watcher_type(reader: &mut Reader<'_>) -> Result<WatcherType, DecodeError> {
    reader.variant("watcher type", |code| match code {
        1 => Some(WatcherType::Children),
        2 => Some(WatcherType::Data),
        3 => Some(WatcherType::Any),
        4 => Some(WatcherType::Persistent),
        5 => Some(WatcherType::Recursive),
        _ => None,
    })
}
