//! Reads an environment for `cfgctl env explain` from this host's copy of the store, as far as the caller may. A user
//! without the encryption key still learns the names and the plain values.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{self, Name};
use cfgstore_client::{Error, ErrorKind, Options};
use cfgstore_link_values::edits::EditableVariables;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::dotenv::Values;
use cfgstore_local::Source;
use cfgstore_local::environment::EnvironmentCopy;
use cfgstore_write_warnings::is_secret_variable;

use crate::host_server::with_host_copy;
use crate::link::{ValueNote, value_notes};

/// As much of an environment as the caller can read.
#[derive(Default)]
pub(super) struct StoredEnvironment {
    /// The names of its variables. This is empty if it could not be read at all.
    pub names: BTreeSet<String>,
    pub secrets: BTreeSet<String>,
    /// The variables that this host overrides.
    pub overridden: Vec<String>,
    /// The variables that a settings page can change.
    pub editable: EditableVariables,
    /// The values that the caller can decrypt. They serve only for comparisons, and are never printed.
    pub values: Values,
    /// The texts that are safe to print. Their references are not resolved, because one may lead to a secret.
    pub printable: BTreeMap<String, String>,
    /// The stored names that PHP leaves out, because they are reserved or not allowed.
    pub left_out: Vec<String>,
    /// The ways in which the values may differ from the store's, such as this host's overrides.
    pub notes: Vec<ValueNote>,
    /// Why the reading has failed or is incomplete. `None` if it has succeeded.
    pub failure: Option<ReadFailure>,
}

/// Why the caller could not read the whole environment.
pub(super) enum ReadFailure {
    /// This host has no copy of the store that the caller can open.
    NoCopy,
    /// The caller is refused, but another user may have the permission or the key.
    Refused(Error),
    /// The environment fails for every user.
    Broken(Error),
}

impl StoredEnvironment {
    /// Reads an environment. A failure is recorded in `failure`. `allow_list` is the value of PHP's setting
    /// `cfgstore.env_allow`, which limits the names.
    pub fn read(store: Option<Options>, environment: &str, allow_list: &str) -> StoredEnvironment {
        let read = move |source: &mut Source| StoredEnvironment::read_source(source, environment, allow_list);
        match store.and_then(|options| with_host_copy(options, read)?) {
            Some(stored) => stored,
            None => StoredEnvironment {
                failure: Some(ReadFailure::NoCopy),
                ..StoredEnvironment::default()
            },
        }
    }

    /// Returns `None` if the host has no copy for the caller. After any other error, the result has what was read so
    /// far.
    fn read_source(source: &mut Source, environment: &str, allow_list: &str) -> Option<StoredEnvironment> {
        let mut stored = StoredEnvironment::default();
        // The basis is the copy to read from: the live one, or one that was saved on disk.
        let filled = match environment.parse::<Name>() {
            Ok(name) => match source.choose_copy(&name) {
                Ok(basis) => stored.fill(source, &basis, &name, allow_list),
                Err(error) if error.kind == ErrorKind::Internal => Err(error),
                Err(_) => return None,
            },
            Err(error) => Err(error.into()),
        };

        stored.failure = filled.err().map(|error| match error.kind {
            ErrorKind::Denied | ErrorKind::Sealed => ReadFailure::Refused(error),
            _ => ReadFailure::Broken(error),
        });
        Some(stored)
    }

    /// Fills in the fields step by step, so that the earlier ones stay if a later step fails.
    fn fill(
        &mut self,
        source: &Source,
        basis: &EnvironmentCopy,
        environment: &Name,
        allow_list: &str,
    ) -> Result<(), Error> {
        let variables = source
            .variables_in(basis, environment)?
            .overridden_by(&source.overrides(environment)?)?;
        self.overridden.clone_from(&variables.overridden);
        self.editable = basis.editable(&variables);
        self.notes = value_notes(environment, basis, &variables);

        // First take the names and the plain values. They need no encryption key, and so stay if the decryption below
        // fails.
        for (name, stored) in variables.stored.clone() {
            if let environment::Stored::Plain(text) = stored {
                self.values
                    .extend(text.as_literal().map(|value| (name.clone(), value.to_owned())));
                if !is_secret_variable(&name, &text) {
                    self.printable.insert(name.clone(), text.template());
                }
            } else {
                self.secrets.insert(name.clone());
            }
            self.names.insert(name);
        }

        // Then decrypt and resolve everything, and keep only the names that PHP would take.
        let mut resolved = variables.resolve(|_, _| None)?;
        resolved.retain_allowed(allow_list);
        self.values = resolved.values;
        self.left_out = self
            .names
            .iter()
            .filter(|name| !self.values.contains_key(*name))
            .cloned()
            .collect();
        self.names.retain(|name| self.values.contains_key(name));
        if self.names.is_empty() {
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                "cfgstore.env_allow allows none of its variables",
            ));
        }
        Ok(())
    }

    pub fn app_env(&self) -> Option<&str> {
        self.values.get(APP_ENV).map(String::as_str)
    }

    /// Returns false if the environment may have an `APP_ENV` that the caller cannot read.
    pub fn knows_app_env(&self) -> bool {
        let is_known_to_be_unset = !self.names.is_empty() && !self.names.contains(APP_ENV);
        self.app_env().is_some() || is_known_to_be_unset
    }
}
