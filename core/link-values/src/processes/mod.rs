//! What ends with a process: which values it has now.
//!
//! A process shows them in its [`UsageRecord`], and a web worker in its slot of the mirror's workers page, which costs
//! no system call. An [`EarlierProcess`] cannot show any, so `cfgctl` lists it. [`Processes`] lists all three.

mod earlier;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_links::Role;

use crate::{EnvironmentTag, Fingerprint, ValuesId};

pub use earlier::EarlierProcess;
pub use record::{Activity, UsageRecord};

/// A linked process. Its threads count once.
pub(crate) struct Process {
    /// Its id in its own namespace, or 0 if that is unknown.
    pub id: u32,
    pub role: Role,
    pub values: ProcessValues,
    /// The pool of a web worker that was found in the workers page.
    pub pool: Option<String>,
}

/// What a process shows of its values.
#[derive(PartialEq)]
pub(crate) enum ProcessValues {
    Known(ValuesId),
    /// It shows none, because it began before its link.
    Unrecorded(EarlierProcess),
    /// Its PHP extension is too old to show them.
    OldExtension,
}

impl Process {
    pub fn new(id: u32, role: Role, values: ProcessValues) -> Process {
        let pool = None;
        Process {
            id,
            role,
            values,
            pool,
        }
    }
}

/// The linked processes of a host at one moment.
#[derive(Default)]
pub struct Processes {
    pub(crate) list: Vec<Process>,
    /// The activities of queue workers, by the ids of their processes.
    pub activities: BTreeMap<u32, Activity>,
    /// Whether some processes could not be read.
    pub is_incomplete: bool,
    /// When they were read, in milliseconds since the boot.
    pub(crate) boot_ms: u64,
}

impl Processes {
    /// Reads the files beside a server's socket. They lack the web workers that have a slot.
    pub fn read(folder: &Path) -> Processes {
        let boot_ms = cfgstore_mirror::boot_ms();
        let records = record::read_records(folder);
        let earlier = earlier::read_running_processes(folder);

        let mut processes = Processes {
            is_incomplete: records.is_err() || earlier.is_err(),
            boot_ms,
            ..records.unwrap_or_default()
        };
        processes.add_earlier(&earlier.unwrap_or_default());
        processes
    }

    /// Adds commands that began before their link.
    pub fn add_earlier(&mut self, commands: &[EarlierProcess]) {
        for command in commands {
            let role = Role::from_number(command.role);
            let values = ProcessValues::Unrecorded(command.clone());
            self.list.push(Process::new(command.id, role, values));
        }
    }

    /// Adds web workers, each with its pool and the [packed](ValuesId::pack) id in its slot. That is 0 while the worker
    /// has no values, and `None` if its extension is too old.
    pub fn add_web_workers(&mut self, workers: Vec<(String, Option<u64>)>) {
        for (pool, packed_id) in workers {
            let values = match packed_id {
                Some(0) => continue,
                Some(packed_id) => ProcessValues::Known(ValuesId::unpack(packed_id)),
                None => ProcessValues::OldExtension,
            };
            self.list.push(Process {
                id: 0,
                role: Role::Request,
                values,
                pool: Some(pool),
            });
        }
    }

    /// Returns the processes that show their values.
    pub(crate) fn with_values(&self) -> impl Iterator<Item = (&Process, ValuesId)> {
        self.list.iter().filter_map(|process| match process.values {
            ProcessValues::Known(values) => Some((process, values)),
            _ => None,
        })
    }

    /// Returns the environments whose values any process shows.
    pub fn tags(&self) -> BTreeSet<EnvironmentTag> {
        self.with_values().map(|(_, values)| values.tag).collect()
    }

    /// Returns the environments that pools have from the setting `cfgstore.environment` instead of a link.
    pub fn tags_from_ini_setting(&self) -> impl Iterator<Item = EnvironmentTag> {
        self.with_values()
            .filter(|(process, values)| process.pool.is_some() && values.fingerprint == Fingerprint::NONE)
            .map(|(_, values)| values.tag)
    }

    /// Returns whether a process has recorded any values of an environment.
    pub fn has_record(&self, id: u32, tag: EnvironmentTag) -> bool {
        self.with_values()
            .any(|(process, values)| process.id == id && values.tag == tag)
    }

    /// Returns whether this command is known to have begun before its link.
    pub fn has_earlier(&self, command: &EarlierProcess) -> bool {
        let values = ProcessValues::Unrecorded(command.clone());
        self.list.iter().any(|process| process.values == values)
    }
}
