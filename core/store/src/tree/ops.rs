//! Runs the operations of a client.
//!
//! Each operation makes all its checks before its first change. Roles come first, so that an error reveals
//! nothing about other users' nodes. The remaining checks are in ZooKeeper's order, which decides the error.

use bytes::Bytes;

use super::acl::{ADMIN, CREATE, DELETE, READ, WRITE};
use super::edit::Edit;
use super::error::require;
use super::node::next_version;
use super::path::{BUILT_IN, parent_of};
use super::rights::Rights;
use super::{ANY_VERSION, Acl, Create, EventKind, Id, Node, Op, OpFailure, OpOutcome, TreeError, TreeWrite};
use crate::auth::Access;
use crate::command::PutViolation;
use crate::key::Key;

/// Bounds the work of a multi that its own size does not bound: the ACLs that it checks and expands, and the
/// values that it writes again. Changing the limit needs a new feature level.
const MAX_WORK_BYTES: usize = 16 << 20;

struct Request<'a, 'b> {
    edit: &'a mut Edit<'b>,
    write: &'a TreeWrite,
    access: Access<'a>,
    checker: Checker<'a>,
    /// Whether the data of the current operation satisfies the schemas.
    is_data_valid: bool,
}

/// Applies ACLs to the identities of a request, and counts its work towards [`MAX_WORK_BYTES`].
struct Checker<'a> {
    ids: &'a [Id],
    work_bytes: usize,
}

impl Checker<'_> {
    fn check_acl(&mut self, node: &Node, permission: i32) -> Result<(), TreeError> {
        self.work_bytes += node.acl.size_bytes();
        require(node.acl.allows(self.ids, permission), TreeError::NoAuth)
    }

    fn resolve(&mut self, acl: &Acl) -> Result<Acl, TreeError> {
        let resolved = acl.resolve(self.ids)?;
        self.work_bytes += resolved.size_bytes();
        Ok(resolved)
    }
}

impl Edit<'_> {
    /// Runs [`TreeCommand::Write`](super::TreeCommand::Write).
    pub fn write(
        &mut self,
        write: &TreeWrite,
        access: Access<'_>,
        violations: &[PutViolation],
    ) -> Result<Vec<OpOutcome>, OpFailure> {
        // A single operation has nothing to undo, and a second version would make it copy parts of the maps.
        let before = (write.ops.len() > 1).then(|| self.tree.clone());
        let mut request = Request {
            edit: self,
            write,
            access,
            checker: Checker {
                ids: &write.ids,
                work_bytes: 0,
            },
            is_data_valid: true,
        };
        let result = request.run_all(violations);
        if let Some(before) = before
            && result.is_err()
        {
            self.tree.revert_to(before);
        }
        result
    }
}

impl Request<'_, '_> {
    fn run_all(&mut self, violations: &[PutViolation]) -> Result<Vec<OpOutcome>, OpFailure> {
        let first_violation = violations.first().map(|violation| violation.put as usize);
        let mut outcomes = Vec::with_capacity(self.write.ops.len());
        for (index, op) in self.write.ops.iter().enumerate() {
            self.is_data_valid = first_violation != Some(index);
            outcomes.push(self.run(op).map_err(|error| OpFailure { index, error })?);
        }
        Ok(outcomes)
    }

    fn run(&mut self, op: &Op) -> Result<OpOutcome, TreeError> {
        require(self.checker.work_bytes <= MAX_WORK_BYTES, TreeError::BadArguments)?;
        match op {
            Op::Create(create) => self.create(create),
            Op::Delete { path, version } => self.delete(path.as_bytes(), *version),
            Op::SetData { path, data, version } => self.set_data(path.as_bytes(), data.as_ref(), *version),
            Op::SetAcl { path, acl, version } => self.set_acl(path.as_bytes(), acl, *version),
            Op::Check { path, version } => {
                require(self.rights().may_read(path.as_bytes()), TreeError::NoAuth)?;
                let (_, node) = self.target(path.as_bytes(), READ)?;
                check_version(node.version, *version).map(|()| OpOutcome::Check)
            }
        }
    }

    fn create(&mut self, create: &Create) -> Result<OpOutcome, TreeError> {
        require(
            create.kind.is_valid_for(self.write.session),
            TreeError::BadArguments,
        )?;
        let parent_path = checked_parent(create.path.as_bytes())?;
        let acl = self.checker.resolve(&create.acl)?;
        let parent = self.edit.tree.get(parent_path).cloned();
        let name = if create.sequential {
            let number = parent.as_ref().map_or(0, |parent| parent.creations);
            format!("{}{number:010}", create.path)
        } else {
            create.path.clone()
        };
        let path = name.as_bytes();
        let (exists, rights) = (self.edit.tree.nodes.contains(path), self.rights());
        if !self.may_write(path) {
            let is_known = (exists && rights.sees(path)) || rights.presumes(path);
            return Err(if is_known {
                TreeError::NodeExists
            } else {
                TreeError::NoAuth
            });
        }
        let is_parent_explicit = parent.as_ref().is_some_and(Node::is_explicit);
        let parent = parent.or_else(|| self.ancestor_of_presumed(parent_path));
        let parent = parent.ok_or(TreeError::NoNode)?;
        self.checker.check_acl(&parent, CREATE)?;
        require(self.edit.tree.prefix.allows(path), TreeError::BadArguments)?;
        require(!exists, TreeError::NodeExists)?;
        require(parent.kind.lease() == 0, TreeError::NoChildrenForEphemerals)?;
        let at = self.edit.at;
        let mut node = Node::new(at.zxid, at.time_unix_ms);
        (node.kind, node.acl) = (create.kind, acl);
        self.edit.set_first_data(path, &mut node, create.data.as_deref());
        // The validator did not know the number, so it missed the schemas whose patterns depend on it.
        let was_missed =
            create.sequential && node.is_key && self.edit.has_schema(path, name.len() - create.path.len());
        require(self.is_data_valid && !was_missed, TreeError::SchemaViolation)?;

        if !is_parent_explicit {
            self.keep_parent(parent_path);
        }
        let path = Key::copy_from(path);
        self.edit.write_key(&path, &node, create.data.as_ref());
        let stat = node.stat();
        self.edit.tree.add(&path, node, &at);
        Ok(OpOutcome::Create { path: name, stat })
    }

    fn delete(&mut self, path: &[u8], version: i32) -> Result<OpOutcome, TreeError> {
        let parent_path = checked_parent(path)?;
        require(!BUILT_IN.contains(&path), TreeError::BadArguments)?;
        require(self.may_write(path), TreeError::NoAuth)?;
        let parent = self
            .edit
            .tree
            .get(parent_path)
            .cloned()
            .ok_or(TreeError::NoNode)?;
        self.checker.check_acl(&parent, DELETE)?;
        let (path, node) = self.edit.tree.copy(path).ok_or(TreeError::NoNode)?;
        check_version(node.version, version)?;
        require(node.children == 0, TreeError::NotEmpty)?;

        if !parent.is_explicit() && parent.children == 1 {
            self.keep_parent(parent_path);
        }
        self.edit.delete(&path);
        self.edit.tree.remove(&path, &self.edit.at);
        Ok(OpOutcome::Delete)
    }

    fn set_data(&mut self, path: &[u8], data: Option<&Bytes>, version: i32) -> Result<OpOutcome, TreeError> {
        require(self.may_write(path), TreeError::NoAuth)?;
        let draft = self.edit.tree.nodes.draft(path);
        let mut draft = draft.ok_or_else(|| self.missing(path))?;
        let node = &mut draft.node;
        self.checker.check_acl(node, WRITE)?;
        check_version(node.version, version)?;
        require(self.is_data_valid, TreeError::SchemaViolation)?;

        node.set_data(data.map(Bytes::as_ref));
        node.count_change(&self.edit.at);
        self.edit.write_key(&draft.path, node, data);
        let (path, acl, stat) = (draft.path.clone(), node.acl.clone(), node.stat());
        self.edit.tree.nodes.put_back(draft);
        self.edit
            .tree
            .emit(EventKind::DataChanged, path, acl, &self.edit.at);
        Ok(OpOutcome::SetData(stat))
    }

    fn set_acl(&mut self, path: &[u8], acl: &Acl, version: i32) -> Result<OpOutcome, TreeError> {
        require(self.may_write(path), TreeError::NoAuth)?;
        let acl = self.checker.resolve(acl)?;
        let (shared, mut node) = self.target(path, ADMIN)?;
        check_version(node.aversion, version)?;

        if node.is_explicit() {
            self.checker.work_bytes += node.data_length as usize;
            self.edit.touch(&shared);
        } else {
            self.make_explicit(&shared, &mut node);
        }
        node.acl = acl;
        node.aversion = next_version(node.aversion);
        node.is_imported = false;
        let stat = node.stat();
        self.edit.tree.store(&shared, node);
        Ok(OpOutcome::SetAcl(stat))
    }

    /// Keeps an implied or presumed parent, because ZooKeeper's clients expect it and its counter of
    /// sequential names to outlive its children.
    fn keep_parent(&mut self, path: &[u8]) {
        if !BUILT_IN.contains(&path) {
            self.edit.tree.imply(path, &self.edit.at);
            let (path, mut node) = self.edit.tree.copy(path).expect("the parent was implied");
            self.make_explicit(&path, &mut node);
            self.edit.tree.store(&path, node);
        }
    }

    /// Gives a node an empty key, or pins it if that key would bypass a role, protection or a schema.
    fn make_explicit(&mut self, path: &Key, node: &mut Node) {
        if self.may_write(path.as_bytes()) {
            self.edit.set_first_data(path.as_bytes(), node, Some(b""));
        } else {
            node.pin();
        }
        self.edit.write_key(path, node, None);
    }

    /// Returns the nearest ancestor of a presumed node, which decides whether nodes may be created below it.
    fn ancestor_of_presumed(&self, path: &[u8]) -> Option<Node> {
        let presumed = self.rights().presumes(path).then_some(path);
        let mut ancestors = std::iter::successors(presumed, |path| Some(parent_of(path)));
        ancestors.find_map(|path| self.edit.tree.get(path)).cloned()
    }

    /// Returns a copy of a node whose ACL grants a permission.
    fn target(&mut self, path: &[u8], permission: i32) -> Result<(Key, Node), TreeError> {
        let (path, node) = self.edit.tree.copy(path).ok_or_else(|| self.missing(path))?;
        self.checker.check_acl(&node, permission)?;
        Ok((path, node))
    }

    /// Returns the error for a path without a node.
    fn missing(&self, path: &[u8]) -> TreeError {
        if self.edit.tree.prefix.allows(path) {
            TreeError::NoNode
        } else {
            TreeError::BadArguments
        }
    }

    fn may_write(&self, path: &[u8]) -> bool {
        self.rights().may_write(path) && !self.edit.is_protected(path)
    }

    fn rights(&self) -> Rights<'_> {
        Rights {
            access: self.access,
            prefix: &self.edit.tree.prefix,
        }
    }
}

/// ZooKeeper looks the parent up before it validates the rest of a path.
fn checked_parent(path: &[u8]) -> Result<&[u8], TreeError> {
    require(
        path.contains(&b'/') && !path.contains(&0),
        TreeError::BadArguments,
    )?;
    Ok(parent_of(path))
}

fn check_version(version: i32, expected: i32) -> Result<(), TreeError> {
    require(
        expected == ANY_VERSION || expected == version,
        TreeError::BadVersion,
    )
}
