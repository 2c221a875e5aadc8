//! Encodes and decodes the commands of the tree. The parent module documents the format.

use std::sync::Arc;

use bytes::Bytes;

use super::command::Decoder;
use super::input::{DecodeError, Input};
use super::node::{put_acl, put_id, put_kind, put_session};
use super::{flags, put_bytes, put_count, put_i32, put_i64, put_optional, put_strings};
use crate::tree::{Create, Import, ImportedNode, Op, Stat, TreeCommand, TreeWrite};

const ENABLE: u8 = 1;
const SESSION_OPEN: u8 = 2;
const SESSION_MOVE: u8 = 3;
const SESSION_CLOSE: u8 = 4;
const WRITE: u8 = 5;
const REAP: u8 = 6;
const IMPORT: u8 = 7;

const OP_CREATE: u8 = 1;
const OP_DELETE: u8 = 2;
const OP_SET_DATA: u8 = 3;
const OP_SET_ACL: u8 = 4;
const OP_CHECK: u8 = 5;

pub(super) fn put_tree_command(command: &TreeCommand, out: &mut Vec<u8>) {
    let mut put_owned = |kind, session, owner: u64| {
        out.push(kind);
        put_i64(out, session);
        out.extend_from_slice(&owner.to_le_bytes());
    };
    match command {
        TreeCommand::Enable { prefix, limit } => {
            out.push(ENABLE);
            put_bytes(out, prefix);
            out.extend_from_slice(&limit.to_le_bytes());
        }
        TreeCommand::SessionOpen { id, session } => {
            out.push(SESSION_OPEN);
            put_session(*id, session, out);
        }
        TreeCommand::SessionMove { id, owner } => put_owned(SESSION_MOVE, *id, *owner),
        TreeCommand::SessionClose { id, owner } => put_owned(SESSION_CLOSE, *id, *owner),
        TreeCommand::Write(write) => {
            put_owned(WRITE, write.session, write.owner);
            put_count(out, write.ids.len());
            write.ids.iter().for_each(|id| put_id(id, out));
            put_count(out, write.ops.len());
            write.ops.iter().for_each(|op| put_op(op, out));
        }
        TreeCommand::Reap { paths } => {
            out.push(REAP);
            put_strings(out, paths);
        }
        TreeCommand::Import(import) => {
            out.push(IMPORT);
            put_i64(out, import.source_zxid);
            out.push(flags([import.overwrite]));
            put_strings(out, &import.remove);
            put_count(out, import.nodes.len());
            import.nodes.iter().for_each(|node| put_imported(node, out));
        }
    }
}

fn put_op(op: &Op, out: &mut Vec<u8>) {
    let mut put_target = |kind, path: &str, version| {
        out.push(kind);
        put_bytes(out, path.as_bytes());
        put_i32(out, version);
    };
    match op {
        Op::Create(create) => {
            out.push(OP_CREATE);
            put_bytes(out, create.path.as_bytes());
            put_optional(out, create.data.as_deref());
            put_acl(&create.acl, out);
            put_kind(create.kind, out);
            out.push(flags([create.sequential]));
        }
        Op::Delete { path, version } => put_target(OP_DELETE, path, *version),
        Op::SetData { path, data, version } => {
            put_target(OP_SET_DATA, path, *version);
            put_optional(out, data.as_deref());
        }
        Op::SetAcl { path, acl, version } => {
            put_target(OP_SET_ACL, path, *version);
            put_acl(acl, out);
        }
        Op::Check { path, version } => put_target(OP_CHECK, path, *version),
    }
}

fn put_imported(node: &ImportedNode, out: &mut Vec<u8>) {
    put_bytes(out, node.path.as_bytes());
    put_optional(out, node.data.as_deref());
    put_acl(&node.acl, out);
    out.push(flags([node.must_exist]));
    let stat = &node.stat;
    for number in [
        stat.czxid,
        stat.mzxid,
        stat.pzxid,
        stat.ctime,
        stat.mtime,
        stat.ephemeral_owner,
    ] {
        put_i64(out, number);
    }
    for number in [
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.data_length,
        stat.num_children,
    ] {
        put_i32(out, number);
    }
}

// Fields are read in the order they are written here.
impl Decoder<'_> {
    pub(super) fn tree_command(&mut self) -> Result<TreeCommand, DecodeError> {
        Ok(match self.input.u8()? {
            ENABLE => TreeCommand::Enable {
                prefix: self.bytes()?,
                limit: self.input.u32()?,
            },
            SESSION_OPEN => TreeCommand::SessionOpen {
                id: self.input.i64()?,
                session: self.input.session()?,
            },
            SESSION_MOVE => TreeCommand::SessionMove {
                id: self.input.i64()?,
                owner: self.input.u64()?,
            },
            SESSION_CLOSE => TreeCommand::SessionClose {
                id: self.input.i64()?,
                owner: self.input.u64()?,
            },
            WRITE => {
                let mut write = TreeWrite::default();
                self.write_into(&mut write)?;
                TreeCommand::Write(write)
            }
            REAP => TreeCommand::Reap {
                paths: self.input.list(Input::string)?,
            },
            IMPORT => TreeCommand::Import(Import {
                source_zxid: self.input.i64()?,
                overwrite: self.input.flags()? == [true],
                remove: self.input.list(Input::string)?,
                nodes: self.list(Decoder::imported)?,
            }),
            found => return self.unknown("tree command", found),
        })
    }

    /// Overwrites `command`, and reuses its memory if both are writes.
    pub(super) fn tree_command_into(&mut self, command: &mut TreeCommand) -> Result<(), DecodeError> {
        if let TreeCommand::Write(write) = command
            && self.input.skip(WRITE)
        {
            return self.write_into(write);
        }
        *command = self.tree_command()?;
        Ok(())
    }

    fn write_into(&mut self, write: &mut TreeWrite) -> Result<(), DecodeError> {
        (write.session, write.owner) = (self.input.i64()?, self.input.u64()?);
        let count = self.input.u32()?;
        match Arc::get_mut(&mut write.ids) {
            Some(ids) if ids.len() == count as usize => {
                for id in ids {
                    self.input.string_into(&mut id.scheme)?;
                    self.input.string_into(&mut id.id)?;
                }
            }
            _ => write.ids = (0..count).map(|_| self.input.id()).collect::<Result<_, _>>()?,
        }
        write.ops.clear();
        for _ in 0..self.input.u32()? {
            write.ops.push(self.tree_op()?);
        }
        Ok(())
    }

    fn tree_op(&mut self) -> Result<Op, DecodeError> {
        Ok(match self.input.u8()? {
            OP_CREATE => Op::Create(Create {
                path: self.input.string()?,
                data: self.data()?,
                acl: self.input.acl()?,
                kind: self.input.kind()?,
                sequential: self.input.flags()? == [true],
            }),
            OP_DELETE => Op::Delete {
                path: self.input.string()?,
                version: self.input.i32()?,
            },
            OP_SET_DATA => Op::SetData {
                path: self.input.string()?,
                version: self.input.i32()?,
                data: self.data()?,
            },
            OP_SET_ACL => Op::SetAcl {
                path: self.input.string()?,
                version: self.input.i32()?,
                acl: self.input.acl()?,
            },
            OP_CHECK => Op::Check {
                path: self.input.string()?,
                version: self.input.i32()?,
            },
            found => return self.unknown("tree operation", found),
        })
    }

    fn imported(&mut self) -> Result<ImportedNode, DecodeError> {
        Ok(ImportedNode {
            path: self.input.string()?,
            data: self.data()?,
            acl: self.input.acl()?,
            must_exist: self.input.flags()? == [true],
            stat: Stat {
                czxid: self.input.i64()?,
                mzxid: self.input.i64()?,
                pzxid: self.input.i64()?,
                ctime: self.input.i64()?,
                mtime: self.input.i64()?,
                ephemeral_owner: self.input.i64()?,
                version: self.input.i32()?,
                cversion: self.input.i32()?,
                aversion: self.input.i32()?,
                data_length: self.input.i32()?,
                num_children: self.input.i32()?,
            },
        })
    }

    fn data(&mut self) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.input.optional()?.map(|data| self.shared.slice_ref(data)))
    }
}
