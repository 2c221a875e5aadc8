//! Records which values the program of `env run` has. The record is a file beside the host's socket, from which `env
//! status` learns whether a running program still has old values.

use std::path::PathBuf;

use cfgstore_client::Options;
use cfgstore_client::environment::Name;
use cfgstore_link_values::{EnvironmentTag, Fingerprint, UsageRecord, ValuesId};
use cfgstore_links::Role;

use crate::steps::restart::ProcessVariables;
use cfgstore_site::host_server::with_host_copy;

/// Keeps the record up to date while the program starts and restarts. A [`Fingerprint`] identifies a set of values.
pub struct UsageRecorder {
    /// The folder of the records, or `None` on a machine without a server.
    folder: Option<PathBuf>,
    /// Identifies the environment.
    tag: EnvironmentTag,
    /// Whether the program takes the record over. Without --watch, it replaces this process.
    is_inherited_by_program: bool,
    /// The variables that were read last, which the program may not have yet.
    last_read: (ProcessVariables, Fingerprint),
    /// The variables with which the program was last started.
    running: Option<ProcessVariables>,
    /// The present record, which is valid until it is dropped.
    record: Option<UsageRecord>,
}

impl UsageRecorder {
    pub fn new(options: &Options, environment: &Name, is_inherited_by_program: bool) -> UsageRecorder {
        UsageRecorder {
            folder: with_host_copy(options.clone(), |source| source.socket_dir()),
            tag: EnvironmentTag::of(environment),
            is_inherited_by_program,
            last_read: (ProcessVariables::new(), Fingerprint::UNKNOWN),
            running: None,
            record: None,
        }
    }

    /// Remembers the variables and their fingerprint. It must be called after each read from the store.
    pub fn record_read(&mut self, variables: &ProcessVariables, fingerprint: Fingerprint) {
        self.last_read = (variables.clone(), fingerprint);
        // If the same values were only encrypted anew, the program does not restart. Its record needs the new
        // fingerprint all the same.
        if self.running.as_ref() == Some(variables) {
            self.record_start(variables);
        }
    }

    /// Records that the program runs with these variables. Their fingerprint is known only if they were the last to be
    /// read.
    pub fn record_start(&mut self, variables: &ProcessVariables) {
        let (read, fingerprint) = &self.last_read;
        let values = ValuesId {
            tag: self.tag,
            fingerprint: if read == variables {
                *fingerprint
            } else {
                Fingerprint::UNKNOWN
            },
        };

        let role = if self.is_inherited_by_program {
            Role::EnvRun
        } else {
            Role::WatchedRun
        };
        self.running = Some(variables.clone());
        self.record = self
            .folder
            .as_ref()
            .and_then(|folder| UsageRecord::new(folder, values, role).ok());
        if self.is_inherited_by_program
            && let Some(record) = &self.record
        {
            // A failure to pass the record on must not keep the program from starting.
            let _ = record.inherit_across_exec();
        }
    }
}
