//! Records which values the program of `env run` has, for `env status`.

use std::path::PathBuf;

use cfgstore_client::Options;
use cfgstore_client::environment::Name;
use cfgstore_link_usage::{Fingerprint, Record, Tag, Values};
use cfgstore_links::Role;

use crate::steps::restart::Environment;
use cfgstore_site::host_server::with_source;

pub struct Recording {
    /// `None` on a machine without a server.
    folder: Option<PathBuf>,
    tag: Tag,
    /// Without --watch, the program replaces this process.
    is_passed_on: bool,
    last_read: (Environment, Fingerprint),
    running: Option<Environment>,
    record: Option<Record>,
}

impl Recording {
    pub fn new(options: &Options, environment: &Name, is_passed_on: bool) -> Recording {
        Recording {
            folder: with_source(options.clone(), |it| it.socket_dir()),
            tag: Tag::of(environment),
            is_passed_on,
            last_read: (Environment::new(), Fingerprint::UNKNOWN),
            running: None,
            record: None,
        }
    }

    pub fn has_read(&mut self, variables: &Environment, fingerprint: Fingerprint) {
        self.last_read = (variables.clone(), fingerprint);
        // A new encryption of the same values causes no restart.
        if self.running.as_ref() == Some(variables) {
            self.starts_with(variables);
        }
    }

    pub fn starts_with(&mut self, variables: &Environment) {
        let (read, fingerprint) = &self.last_read;
        let values = Values {
            tag: self.tag,
            fingerprint: if read == variables {
                *fingerprint
            } else {
                Fingerprint::UNKNOWN
            },
        };
        self.running = Some(variables.clone());
        self.record = self
            .folder
            .as_ref()
            .and_then(|it| Record::new(it, values, Role::EnvRun).ok());
        if let Some(record) = self.record.as_ref().filter(|_| self.is_passed_on) {
            // The program matters more than its record.
            let _ = record.pass_on();
        }
    }
}
