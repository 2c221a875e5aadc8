//! An environment as far as the caller can read it in this host's copy.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_check::is_secret_variable;
use cfgstore_client::environment::{self, Name};
use cfgstore_client::{Error, ErrorKind, Options};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::dotenv::Values;
use cfgstore_local::Source;
use cfgstore_local::environment::entries;

use crate::views::host_copy::HostCopy;

#[derive(Default)]
pub struct Stored {
    pub names: BTreeSet<String>,
    pub secrets: BTreeSet<String>,
    /// The values that the caller can decrypt. They serve only for comparisons, and are never printed.
    pub values: Values,
    /// The texts that are safe to print. Their references are not resolved, because one may lead to a secret.
    pub printable: BTreeMap<String, String>,
    /// The stored names that PHP leaves out, because they are reserved or not allowed.
    pub left_out: Vec<String>,
    pub obstacle: Option<Obstacle>,
}

/// Why PHP would not get the variables as the caller.
pub enum Obstacle {
    NoCopy,
    /// Another user may have the permission or the key.
    Refused(Error),
    /// Nobody gets them.
    Broken(Error),
}

impl Stored {
    /// `allowed` is the value of `cfgstore.env_allow`.
    pub fn read(store: Option<Options>, environment: &str, allowed: &str) -> Stored {
        let environment = environment.to_owned();
        let allowed = allowed.to_owned();
        let read = move |source: &mut Source| {
            let mut stored = Stored::default();
            let error = stored.fill(source, &environment, &allowed).err();
            stored.obstacle = error.map(|error| match error.kind {
                ErrorKind::Denied | ErrorKind::Sealed => Obstacle::Refused(error),
                _ => Obstacle::Broken(error),
            });
            stored
        };
        match store.and_then(|it| HostCopy::open_and(it, read)) {
            Some((_, stored)) => stored,
            None => Stored {
                obstacle: Some(Obstacle::NoCopy),
                ..Stored::default()
            },
        }
    }

    fn fill(&mut self, source: &mut Source, environment: &str, allowed: &str) -> Result<(), Error> {
        let environment: Name = environment.parse()?;
        let folder = environment.folder();
        let snapshot = source.newest()?;
        let entries = entries(&snapshot, &folder)?;
        for entry in entries.iter().filter(|it| it.key != folder.as_bytes()) {
            let name = String::from_utf8_lossy(&entry.key[folder.len()..]).into_owned();
            if let Ok(environment::Stored::Plain(text)) = environment::Stored::parse(entry.value) {
                self.values
                    .extend(text.as_literal().map(|it| (name.clone(), it.to_owned())));
                if !is_secret_variable(&name, &text) {
                    self.printable.insert(name.clone(), text.template());
                }
            } else {
                self.secrets.insert(name.clone());
            }
            self.names.insert(name);
        }
        let mut resolved = source.resolve(&environment, &entries, |_, _| None)?;
        resolved.keep_allowed(allowed);
        self.values = resolved.values;
        self.left_out = self
            .names
            .iter()
            .filter(|it| !self.values.contains_key(*it))
            .cloned()
            .collect();
        self.names.retain(|it| self.values.contains_key(it));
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
        self.app_env().is_some() || !self.names.is_empty() && !self.names.contains(APP_ENV)
    }
}
