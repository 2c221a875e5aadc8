//! A store with a tree and a session, and short forms of commands.

use bytes::Bytes;
use cfgstore_store::tree::*;
use cfgstore_store::*;

pub const SESSION: i64 = 1;
pub const EPHEMERAL: NodeKind = NodeKind::Ephemeral { owner: SESSION };

pub struct Fixture {
    pub store: Store,
    pub caller: Caller,
    pub ids: Vec<Id>,
    pub now_ms: i64,
}

impl Fixture {
    pub fn new() -> Fixture {
        Fixture::on(Store::new())
    }

    pub fn on(store: Store) -> Fixture {
        let mut fixture = Fixture {
            store,
            caller: Caller::default(),
            ids: Vec::new(),
            now_ms: 1_000,
        };
        fixture.admin(enable("/", u32::MAX));
        fixture.admin(open(SESSION));
        fixture
    }

    pub fn apply(&mut self, command: impl Into<Command>) -> Result<Outcome, CommandError> {
        self.store.apply(self.now_ms, &self.caller, &command.into())
    }

    #[track_caller]
    pub fn admin(&mut self, command: impl Into<Command>) -> Outcome {
        self.store
            .apply(self.now_ms, &Caller::internal(), &command.into())
            .unwrap()
    }

    /// Wraps a command as a validator does that finds no violation.
    pub fn accepted(&self, command: impl Into<Command>) -> Command {
        Command::Validated(Validated {
            schema_revision: self.store.state().schema_revision(),
            violations: Vec::new(),
            command: Box::new(command.into()),
        })
    }

    /// Runs operations whose data a validator has accepted.
    pub fn multi(&mut self, ops: impl IntoIterator<Item = Op>) -> Result<Vec<OpOutcome>, OpFailure> {
        self.validated(ops.into_iter().collect(), Vec::new())
    }

    pub fn validated(
        &mut self,
        ops: Vec<Op>,
        violations: Vec<PutViolation>,
    ) -> Result<Vec<OpOutcome>, OpFailure> {
        let command = Command::Validated(Validated {
            schema_revision: self.store.state().schema_revision(),
            violations,
            command: Box::new(write(&self.ids, ops)),
        });
        match self.apply(command) {
            Ok(Outcome::Tree(outcome)) => outcome.result,
            other => panic!("{other:?}"),
        }
    }

    /// Runs an operation and returns the path that it created, if any.
    #[track_caller]
    pub fn ok(&mut self, op: Op) -> String {
        match self.multi([op]).unwrap().remove(0) {
            OpOutcome::Create { path, .. } => path,
            _ => String::new(),
        }
    }

    #[track_caller]
    pub fn error(&mut self, op: Op) -> TreeError {
        self.multi([op]).unwrap_err().error
    }

    pub fn read<T>(&self, read: impl FnOnce(Reader<'_>) -> T) -> T {
        let state = self.store.state();
        read(state.tree().unwrap().reader(&self.caller, &self.ids).unwrap())
    }

    pub fn exists(&self, path: &str) -> Result<Stat, TreeError> {
        self.read(|reader| reader.exists(path))
    }

    #[track_caller]
    pub fn stat(&self, path: &str) -> Stat {
        self.exists(path).unwrap()
    }

    pub fn data(&self, path: &str) -> Result<Option<Bytes>, TreeError> {
        self.read(|reader| Ok(reader.data(path)?.0.map(Bytes::copy_from_slice)))
    }

    pub fn children(&self, path: &str) -> Vec<String> {
        self.read(|reader| reader.children(path).unwrap().0.map(str::to_owned).collect())
    }

    pub fn has_key(&self, key: &str) -> bool {
        self.store.state().get(key.as_bytes()).is_some()
    }

    pub fn zxid(&self) -> i64 {
        self.store.state().tree().unwrap().zxid()
    }

    /// Describes the events of the last revision that the caller may see.
    pub fn events(&self) -> String {
        let state = self.store.state();
        let events = state.tree().unwrap().events_after(state.revision() - 1).unwrap();
        let visible = events.filter(|event| self.read(|reader| reader.may_see(event)));
        let texts: Vec<_> = visible
            .map(|event| format!("{:?} {}", event.kind, event.path()))
            .collect();
        texts.join(", ")
    }
}

pub fn bytes(text: &str) -> Bytes {
    text.to_owned().into()
}

pub fn enable(prefix: &str, limit: u32) -> Command {
    let prefix = bytes(prefix);
    TreeCommand::Enable { prefix, limit }.into()
}

pub fn open(id: i64) -> Command {
    let session = Session {
        owner: 0,
        timeout_ms: 4_001,
        password_hash: [7; 32],
    };
    TreeCommand::SessionOpen { id, session }.into()
}

pub fn close(owner: u64) -> Command {
    TreeCommand::SessionClose { id: SESSION, owner }.into()
}

pub fn write(ids: &[Id], ops: Vec<Op>) -> Command {
    TreeCommand::Write(TreeWrite {
        session: SESSION,
        owner: 0,
        ids: ids.into(),
        ops,
    })
    .into()
}

pub fn put(key: &str, lease: i64) -> Command {
    Command::Put(Put {
        key: bytes(key),
        value: "value".into(),
        lease,
        ..Put::default()
    })
}

pub fn delete_keys(key: &str, range_end: &str) -> Command {
    Command::DeleteRange(DeleteRange {
        key: bytes(key),
        range_end: bytes(range_end),
        prev_kv: false,
    })
}

pub fn roll_back(revision: i64) -> Command {
    Command::Rollback(Rollback {
        key: bytes("\0"),
        range_end: bytes("\0"),
        revision,
        planned_at: i64::MAX,
    })
}

pub fn create_with(path: &str, change: impl FnOnce(&mut Create)) -> Op {
    let mut create = Create {
        path: path.into(),
        ..Create::default()
    };
    change(&mut create);
    Op::Create(create)
}

pub fn create(path: &str) -> Op {
    create_as(path, NodeKind::Persistent)
}

pub fn create_as(path: &str, kind: NodeKind) -> Op {
    create_with(path, |create| create.kind = kind)
}

pub fn sequential(path: &str) -> Op {
    create_with(path, |create| create.sequential = true)
}

pub fn set(path: &str, data: Option<&str>) -> Op {
    let (path, data, version) = (path.into(), data.map(bytes), ANY_VERSION);
    Op::SetData { path, data, version }
}

pub fn set_acl(path: &str, acl: Acl) -> Op {
    let (path, version) = (path.into(), ANY_VERSION);
    Op::SetAcl { path, acl, version }
}

pub fn delete(path: &str) -> Op {
    let (path, version) = (path.into(), ANY_VERSION);
    Op::Delete { path, version }
}

pub fn check_version(path: &str, version: i32) -> Op {
    let path = path.into();
    Op::Check { path, version }
}

pub fn acl(perms: i32, scheme: &str, id: &str) -> Acl {
    let id = Id::new(scheme, id);
    Acl::from_iter([AclEntry { perms, id }])
}
