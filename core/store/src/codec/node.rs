//! Encodes and decodes the parts of the tree. The parent module documents the formats.

use bytes::Bytes;

use super::input::{DecodeError, DecodeReason, Input};
use super::{FORMAT_VERSION, flags, put_bytes, put_count, put_i32, put_i64, put_optional};
use crate::state::State;
use crate::tree::{Acl, AclEntry, Id, Node, NodeItem, NodeKind, Session, TreeHeader};

const PERSISTENT: u8 = 0;
const EPHEMERAL: u8 = 1;
const CONTAINER: u8 = 2;
const TTL: u8 = 3;

/// Calls `each` with every encoded node of the tree, in the order of their paths.
///
/// # Errors
/// Stops at the first error from `each` and returns it.
pub fn encode_nodes<E>(state: &State, mut each: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
    let mut out = Vec::new();
    for (path, node) in state.tree.iter().flat_map(|tree| tree.nodes.iter()) {
        out.clear();
        put_node(path.as_bytes(), node, &mut out);
        each(&out)?;
    }
    Ok(())
}

fn put_node(path: &[u8], node: &Node, out: &mut Vec<u8>) {
    out.push(FORMAT_VERSION);
    put_bytes(out, path);
    out.push(flags([
        node.is_key,
        node.is_null,
        node.is_imported,
        node.is_pinned,
    ]));
    for number in [node.czxid, node.mzxid, node.pzxid, node.ctime, node.mtime] {
        put_i64(out, number);
    }
    for number in [node.version, node.aversion, node.creations, node.data_length] {
        put_i32(out, number);
    }
    put_kind(node.kind, out);
    put_acl(&node.acl, out);
}

/// Decodes exactly one node. The loader checks it against the keys.
///
/// # Errors
/// [`DecodeError`] if `input` is malformed or has trailing bytes.
pub fn decode_node(input: &[u8]) -> Result<NodeItem<'_>, DecodeError> {
    let mut input = Input::new(input);
    input.version()?;
    let path = input.bytes()?;
    let [is_key, is_null, is_imported, is_pinned] = input.flags()?;
    // Fields are read in the order they are written here.
    let node = Node {
        czxid: input.i64()?,
        mzxid: input.i64()?,
        pzxid: input.i64()?,
        ctime: input.i64()?,
        mtime: input.i64()?,
        version: input.i32()?,
        aversion: input.i32()?,
        creations: input.i32()?,
        data_length: input.i32()?,
        kind: input.kind()?,
        acl: input.acl()?,
        children: 0,
        is_key,
        is_pinned,
        is_null,
        is_imported,
    };
    input.end()?;
    Ok(NodeItem { path, node })
}

pub(super) fn put_tree_header(header: &TreeHeader, out: &mut Vec<u8>) {
    put_bytes(out, &header.prefix);
    put_i64(out, header.zxid_offset);
    put_optional(out, header.cursor.as_deref());
}

pub(super) fn put_session(id: i64, session: &Session, out: &mut Vec<u8>) {
    put_i64(out, id);
    out.extend_from_slice(&session.owner.to_le_bytes());
    out.extend_from_slice(&session.timeout_ms.to_le_bytes());
    out.extend_from_slice(&session.password_hash);
}

pub(super) fn put_kind(kind: NodeKind, out: &mut Vec<u8>) {
    let (kind, number) = match kind {
        NodeKind::Persistent => (PERSISTENT, None),
        NodeKind::Ephemeral { owner } => (EPHEMERAL, Some(owner)),
        NodeKind::Container => (CONTAINER, None),
        NodeKind::Ttl { ttl_ms } => (TTL, Some(ttl_ms)),
    };
    out.push(kind);
    if let Some(number) = number {
        put_i64(out, number);
    }
}

pub(super) fn put_id(id: &Id, out: &mut Vec<u8>) {
    put_bytes(out, id.scheme.as_bytes());
    put_bytes(out, id.id.as_bytes());
}

pub(super) fn put_acl(acl: &Acl, out: &mut Vec<u8>) {
    out.push(flags([acl.is_open()]));
    if !acl.is_open() {
        put_count(out, acl.entries().len());
        for entry in acl.entries() {
            put_i32(out, entry.perms);
            put_id(&entry.id, out);
        }
    }
}

impl Input<'_> {
    pub(super) fn tree_header(&mut self) -> Result<TreeHeader, DecodeError> {
        Ok(TreeHeader {
            prefix: Bytes::copy_from_slice(self.bytes()?),
            zxid_offset: self.i64()?,
            cursor: self.optional()?.map(Bytes::copy_from_slice),
        })
    }

    pub(super) fn session(&mut self) -> Result<Session, DecodeError> {
        Ok(Session {
            owner: self.u64()?,
            timeout_ms: self.u32()?,
            password_hash: self.array()?,
        })
    }

    pub(super) fn kind(&mut self) -> Result<NodeKind, DecodeError> {
        let of = "kind of node";
        match self.u8()? {
            PERSISTENT => Ok(NodeKind::Persistent),
            EPHEMERAL => Ok(NodeKind::Ephemeral { owner: self.i64()? }),
            CONTAINER => Ok(NodeKind::Container),
            TTL => Ok(NodeKind::Ttl { ttl_ms: self.i64()? }),
            found => self.fail(self.offset() - 1, DecodeReason::UnknownNumber { of, found }),
        }
    }

    pub(super) fn id(&mut self) -> Result<Id, DecodeError> {
        Ok(Id {
            scheme: self.string()?,
            id: self.string()?,
        })
    }

    pub(super) fn acl(&mut self) -> Result<Acl, DecodeError> {
        let offset = self.offset();
        if self.flags()? == [true] {
            return Ok(Acl::default());
        }
        let acl = Acl::from_iter(self.list(|input| {
            let (perms, id) = (input.i32()?, input.id()?);
            Ok(AclEntry { perms, id })
        })?);
        if acl.is_open() {
            return self.fail(offset, DecodeReason::UnknownFlags { found: 0 });
        }
        Ok(acl)
    }
}
