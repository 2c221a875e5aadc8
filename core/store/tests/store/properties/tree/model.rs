//! A naive tree for a caller without identities. It takes the writes of etcd's clients as records, which the
//! model of the keys verifies.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_store::Record;
use cfgstore_store::tree::TreeError::*;
use cfgstore_store::tree::*;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    pub stat: Stat,
    pub data: Option<Bytes>,
    pub acl: Acl,
    pub kind: NodeKind,
    pub is_key: bool,
}

impl Node {
    fn creations(&self) -> i32 {
        (self.stat.cversion + self.stat.num_children) / 2
    }

    fn fill(&mut self, data: Option<Bytes>, kind: NodeKind) {
        self.stat.data_length = data.as_ref().map_or(0, Bytes::len) as i32;
        self.stat.ephemeral_owner = if let NodeKind::Ephemeral { owner } = kind {
            owner
        } else {
            0
        };
        (self.data, self.kind, self.is_key) = (data, kind, true);
    }

    pub fn is_due(&self, now_ms: i64) -> bool {
        let lifetime_ms = match self.kind {
            NodeKind::Container if self.stat.cversion > 0 => -1,
            NodeKind::Container => UNUSED_CONTAINER_MS,
            NodeKind::Ttl { ttl_ms } => ttl_ms,
            _ => i64::MAX,
        };
        self.stat.num_children == 0 && now_ms - self.stat.mtime > lifetime_ms
    }
}

pub type Nodes = BTreeMap<String, Node>;

/// The tree during one command.
#[derive(Clone)]
pub struct Model {
    pub nodes: Nodes,
    pub events: Vec<(EventKind, String)>,
    pub zxid: i64,
    pub now_ms: i64,
    /// The ACLs of deleted nodes.
    pub deleted: BTreeMap<String, Acl>,
    pub is_rollback: bool,
}

pub fn parent(path: &str) -> &str {
    &path[..path.rfind('/').unwrap().max(1)]
}

pub fn is_built_in(path: &str) -> bool {
    matches!(
        path,
        "/" | "/zookeeper" | "/zookeeper/config" | "/zookeeper/quota"
    )
}

fn fail_if(condition: bool, error: TreeError) -> Result<(), TreeError> {
    if condition { Err(error) } else { Ok(()) }
}

fn compare(version: i32, expected: i32) -> Result<(), TreeError> {
    fail_if(expected != -1 && expected != version, BadVersion)
}

impl Model {
    fn node(&mut self, path: &str) -> &mut Node {
        self.nodes.get_mut(path).unwrap()
    }

    fn permitted(&self, path: &str, permission: i32) -> Result<&Node, TreeError> {
        let node = self.nodes.get(path).ok_or(NoNode)?;
        fail_if(node.acl.entries()[0].perms & permission == 0, NoAuth)?;
        Ok(node)
    }

    fn add(&mut self, path: &str) -> &mut Node {
        if !self.nodes.contains_key(parent(path)) {
            self.add(parent(path)).data = Some(Bytes::new());
        }
        let stat = &mut self.nodes.entry(path.into()).or_default().stat;
        [stat.czxid, stat.mzxid, stat.pzxid] = [self.zxid; 3];
        [stat.ctime, stat.mtime] = [self.now_ms; 2];
        let former = self.deleted.get(path).filter(|_| self.is_rollback);
        self.node(path).acl = former.unwrap_or(&self.nodes[parent(path)].acl).clone();
        self.count_child(EventKind::Created, path, 1);
        self.node(path)
    }

    fn remove(&mut self, path: &str) {
        let node = self.nodes.remove(path).unwrap();
        if node.stat.ephemeral_owner == 0 {
            self.deleted.remove(path);
            if [&node.acl, &self.nodes[parent(path)].acl] != [&Acl::default(); 2] {
                self.deleted.insert(path.into(), node.acl);
            }
        }
        self.count_child(EventKind::Deleted, path, -1);
        let above = self.node(parent(path));
        if !above.is_key && above.stat.num_children == 0 && !is_built_in(parent(path)) {
            self.remove(parent(path));
        }
    }

    fn count_child(&mut self, event: EventKind, path: &str, added: i32) {
        self.events.extend([
            (event, path.into()),
            (EventKind::ChildrenChanged, parent(path).into()),
        ]);
        let stat = &mut self.nodes.get_mut(parent(path)).unwrap().stat;
        stat.cversion += 1;
        stat.num_children += added;
        stat.pzxid = self.zxid;
    }

    fn change(&mut self, path: &str) -> &mut Node {
        self.events.push((EventKind::DataChanged, path.into()));
        let node = self.nodes.get_mut(path).unwrap();
        node.stat.version += 1;
        (node.stat.mzxid, node.stat.mtime) = (self.zxid, self.now_ms);
        node
    }

    pub fn put_key(&mut self, path: &str, record: &Record) {
        let is_new = !self.nodes.contains_key(path);
        let node = if is_new { self.add(path) } else { self.change(path) };
        let kind = match (record.lease(), node.kind) {
            (0, NodeKind::Ephemeral { .. }) => NodeKind::Persistent,
            (0, kind) => kind,
            (owner, _) => NodeKind::Ephemeral { owner },
        };
        node.fill(Some(record.value_bytes()), kind);
        if is_new && let Ok(number) = path[path.len().saturating_sub(10)..].parse::<i32>() {
            let parent = self.node(parent(path));
            parent.stat.cversion += 2 * (number + 1 - parent.creations()).max(0);
        }
    }

    pub fn delete_key(&mut self, path: &str) {
        if self.node(path).stat.num_children == 0 && !is_built_in(path) {
            return self.remove(path);
        }
        let node = self.change(path);
        node.fill(Some(Bytes::new()), NodeKind::Persistent);
        node.is_key = false;
    }

    pub fn multi(&mut self, ops: &[Op]) -> Result<Vec<OpOutcome>, OpFailure> {
        let before = self.clone();
        let run = |(index, op)| self.run(op).map_err(|error| OpFailure { index, error });
        let result: Result<Vec<_>, _> = ops.iter().enumerate().map(run).collect();
        if result.is_err() {
            *self = before;
        }
        result
    }

    fn run(&mut self, op: &Op) -> Result<OpOutcome, TreeError> {
        match op {
            Op::Create(create) => {
                let above = self.permitted(parent(&create.path), 4)?;
                let mut path = create.path.clone();
                if create.sequential {
                    path += &format!("{:010}", above.creations());
                }
                fail_if(self.nodes.contains_key(&path), NodeExists)?;
                fail_if(above.stat.ephemeral_owner != 0, NoChildrenForEphemerals)?;
                self.node(parent(&path)).is_key |= !is_built_in(parent(&path));
                let node = self.add(&path);
                node.fill(create.data.clone(), create.kind);
                node.acl = create.acl.clone();
                Ok(OpOutcome::Create {
                    path,
                    stat: node.stat,
                })
            }
            Op::Delete { path, version } => {
                fail_if(is_built_in(path), BadArguments)?;
                let is_last = self.permitted(parent(path), 8)?.stat.num_children == 1;
                let stat = self.nodes.get(path).ok_or(NoNode)?.stat;
                compare(stat.version, *version)?;
                fail_if(stat.num_children > 0, NotEmpty)?;
                self.node(parent(path)).is_key |= is_last && !is_built_in(parent(path));
                self.remove(path);
                Ok(OpOutcome::Delete)
            }
            Op::SetData { path, data, version } => {
                compare(self.permitted(path, 2)?.stat.version, *version)?;
                let node = self.change(path);
                node.fill(data.clone(), node.kind);
                Ok(OpOutcome::SetData(node.stat))
            }
            Op::SetAcl { path, acl, version } => {
                compare(self.permitted(path, 16)?.stat.aversion, *version)?;
                let node = self.node(path);
                node.stat.aversion += 1;
                (node.acl, node.is_key) = (acl.clone(), true);
                Ok(OpOutcome::SetAcl(node.stat))
            }
            Op::Check { path, version } => {
                compare(self.permitted(path, 1)?.stat.version, *version).map(|()| OpOutcome::Check)
            }
        }
    }
}
