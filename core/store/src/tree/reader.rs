//! The reads of a client, which must pass its roles and the ACLs.

use super::acl::{ADMIN, READ};
use super::error::require;
use super::path::{ROOT, as_text};
use super::rights::Rights;
use super::{Acl, EventKind, Id, Node, Stat, TreeError, TreeEvent, TreeView};
use crate::auth::AuthError;
use crate::caller::Caller;
use crate::lease::Lease;

static PRESUMED: Node = Node::new(0, 0);

/// The tree as one client may see it. A read fails with [`TreeError::NoAuth`] or [`TreeError::NoNode`].
///
/// A node outside the caller's roles is visible if it leads to keys inside them. The caller can then list the
/// children that it may see, but gets neither the node's data nor its ACL.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    view: TreeView<'a>,
    rights: Rights<'a>,
    ids: &'a [Id],
}

impl<'a> TreeView<'a> {
    /// Returns the reads of a caller with the given verified identities.
    ///
    /// # Errors
    /// As [`Auth::access`](crate::Auth::access).
    pub fn reader(self, caller: &'a Caller, ids: &'a [Id]) -> Result<Reader<'a>, AuthError> {
        let rights = Rights {
            access: self.state.auth.access(caller)?,
            prefix: &self.tree.prefix,
        };
        Ok(Reader {
            view: self,
            rights,
            ids,
        })
    }
}

/// A node that the caller may see.
struct Found<'a> {
    node: &'a Node,
    /// Whether the caller's roles cover the node itself.
    is_readable: bool,
}

impl Found<'_> {
    fn stat(&self) -> Stat {
        let stat = self.node.stat();
        if self.is_readable {
            return stat;
        }
        Stat {
            czxid: stat.czxid,
            mzxid: stat.czxid,
            cversion: stat.cversion,
            num_children: stat.num_children,
            pzxid: stat.pzxid,
            ..Stat::default()
        }
    }
}

impl<'a> Reader<'a> {
    /// Returns the `Stat` of a node.
    pub fn exists(&self, path: &str) -> Result<Stat, TreeError> {
        Ok(self.find(path, READ)?.stat())
    }

    /// Returns the data of a node, or `None` for ZooKeeper's null.
    pub fn data(&self, path: &str) -> Result<(Option<&'a [u8]>, Stat), TreeError> {
        let found = self.find(path, READ)?;
        require(
            found.is_readable || found.node.data_length == 0,
            TreeError::NoAuth,
        )?;
        Ok((self.view.data_of(path.as_bytes(), found.node), found.stat()))
    }

    /// Returns the ACL of a node. The hashes of digests are masked unless the caller may change the ACL.
    pub fn acl(&self, path: &str) -> Result<(Acl, Stat), TreeError> {
        let found = self.find(path, READ | ADMIN)?;
        let acl = &found.node.acl;
        require(found.is_readable || acl.is_open(), TreeError::NoAuth)?;
        let is_admin = acl.allows(self.ids, ADMIN) && self.rights.may_write(path.as_bytes());
        Ok((if is_admin { acl.clone() } else { acl.masked() }, found.stat()))
    }

    /// Returns the sorted names of the children that the caller's roles let it see. The `Stat` counts all
    /// children, and the work is proportional to that number.
    pub fn children(&self, path: &str) -> Result<(impl Iterator<Item = &'a str> + use<'a>, Stat), TreeError> {
        let stat = self.find(path, READ)?.stat();
        let (tree, rights, path) = (self.view.tree, self.rights, path.as_bytes());
        let start = if path == ROOT { 1 } else { path.len() + 1 };
        let mut rest = tree.descendants(path, b"");
        let names = std::iter::from_fn(move || {
            loop {
                let path = rest.next()?.as_bytes();
                // A subtree need not follow its top directly: `/a-b` lies between `/a` and `/a/b`.
                if let Some(slash) = path[start..].iter().position(|byte| *byte == b'/') {
                    let subtree_end = [&path[..=start + slash], b"\xff"].concat();
                    rest = tree.descendants(&path[..start], &subtree_end);
                } else if rights.sees(path) {
                    return Some(as_text(&path[start..]));
                }
            }
        });
        Ok((names, stat))
    }

    /// Returns the number of descendants in O(log n). The caller's roles must cover all of them.
    pub fn descendant_count(&self, path: &str) -> Result<usize, TreeError> {
        self.find(path, READ)?;
        require(self.rights.may_read_all_below(path.as_bytes()), TreeError::NoAuth)?;
        Ok(self.view.tree.descendants(path.as_bytes(), b"").len())
    }

    /// Returns the paths of a session's ephemeral nodes that start with `prefix`.
    pub fn ephemerals<'b>(
        &self,
        session: i64,
        prefix: &'b str,
    ) -> impl Iterator<Item = String> + use<'a, 'b> {
        let rights = self.rights;
        let keys = self.view.state.lease(session).into_iter().flat_map(Lease::keys);
        keys.filter_map(move |key| rights.prefix.path_of(key.as_bytes()))
            .filter(move |path| path.starts_with(prefix.as_bytes()) && rights.sees(path))
            .map(|path| as_text(&path).to_owned())
    }

    /// Returns whether the caller may receive an event.
    pub fn may_see(&self, event: &TreeEvent) -> bool {
        let path = event.path.as_bytes();
        let roles_allow = match event.kind {
            EventKind::DataChanged => self.rights.may_read(path),
            _ => self.rights.sees(path),
        };
        roles_allow && event.acl.allows(self.ids, READ)
    }

    fn find(&self, path: &str, permissions: i32) -> Result<Found<'a>, TreeError> {
        let path = path.as_bytes();
        let is_readable = self.rights.may_read(path);
        require(is_readable || self.rights.sees(path), TreeError::NoAuth)?;
        let presumed = || self.rights.presumes(path).then_some(&PRESUMED);
        let node = self
            .view
            .tree
            .get(path)
            .or_else(presumed)
            .ok_or(TreeError::NoNode)?;
        require(node.acl.allows(self.ids, permissions), TreeError::NoAuth)?;
        Ok(Found { node, is_readable })
    }
}
