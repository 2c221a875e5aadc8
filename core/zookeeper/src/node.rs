//! The properties of a node: its Stat, its ACL and the mode of its creation.

pub use cfgstore_common::Stat;

use crate::DecodeError;
use crate::jute::{Reader, Writer};

/// One entry of an access control list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acl<'a> {
    /// The sum of the granted permissions: read 1, write 2, create 4, delete 8 and admin 16.
    pub permissions: i32,
    /// The authentication scheme, such as `world` or `digest`.
    pub scheme: &'a str,
    /// The identity within the scheme.
    pub id: &'a str,
}

impl Acl<'static> {
    /// Grants every permission to everybody.
    pub const OPEN: Self = Self {
        permissions: 31,
        scheme: "world",
        id: "anyone",
    };
}

/// The kind of node that a request creates. The name of a sequential node ends with its parent's counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateMode {
    /// The node stays until a client deletes it.
    Persistent = 0,
    /// The node ends with its session.
    Ephemeral = 1,
    /// The node is persistent and sequential.
    PersistentSequential = 2,
    /// The node is ephemeral and sequential.
    EphemeralSequential = 3,
    /// The server deletes the node some time after its last child.
    Container = 4,
    /// The server deletes the node when it has no children and was not modified within its TTL.
    Ttl = 5,
    /// The node has a TTL and is sequential.
    TtlSequential = 6,
}

impl CreateMode {
    /// Returns the mode that the flags of a request denote, if they are valid.
    pub fn from_flags(flags: i32) -> Option<Self> {
        Some(match flags {
            0 => Self::Persistent,
            1 => Self::Ephemeral,
            2 => Self::PersistentSequential,
            3 => Self::EphemeralSequential,
            4 => Self::Container,
            5 => Self::Ttl,
            6 => Self::TtlSequential,
            _ => return None,
        })
    }
}

impl<'a> Reader<'a> {
    pub fn stat(&mut self) -> Result<Stat, DecodeError> {
        Ok(Stat {
            czxid: self.i64()?,
            mzxid: self.i64()?,
            ctime: self.i64()?,
            mtime: self.i64()?,
            version: self.i32()?,
            cversion: self.i32()?,
            aversion: self.i32()?,
            ephemeral_owner: self.i64()?,
            data_length: self.i32()?,
            num_children: self.i32()?,
            pzxid: self.i64()?,
        })
    }

    pub fn acl(&mut self) -> Result<Vec<Acl<'a>>, DecodeError> {
        self.list(|reader| {
            Ok(Acl {
                permissions: reader.i32()?,
                scheme: reader.string()?,
                id: reader.string()?,
            })
        })
    }
}

impl Writer<'_> {
    pub fn stat(&mut self, stat: &Stat) -> &mut Self {
        self.i64(stat.czxid)
            .i64(stat.mzxid)
            .i64(stat.ctime)
            .i64(stat.mtime)
            .i32(stat.version)
            .i32(stat.cversion)
            .i32(stat.aversion)
            .i64(stat.ephemeral_owner)
            .i32(stat.data_length)
            .i32(stat.num_children)
            .i64(stat.pzxid)
    }

    pub fn acl(&mut self, acl: &[Acl<'_>]) -> &mut Self {
        self.list(acl, |writer, entry| {
            writer
                .i32(entry.permissions)
                .string(entry.scheme)
                .string(entry.id)
        })
    }
}
