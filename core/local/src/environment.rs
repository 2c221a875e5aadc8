//! Reads the variables of a declared environment from the mirror.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_client::environment::{Declaration, Name, Stored, Text, resolve};
use cfgstore_client::variables::matches;
use cfgstore_client::variables::php::{is_reserved, items};
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_mirror::{Entry, Snapshot};
use cfgstore_releases::canary_key;

use crate::sys::coarse_now_ms;
use crate::{MinRevision, Source, from_mirror};

/// An environment as an application sees it.
pub struct Resolved {
    /// The decrypted values, with their references resolved.
    pub values: BTreeMap<String, String>,
    /// The names of those that are stored encrypted.
    pub secrets: BTreeSet<String>,
    /// The names that `values` lacks, because they are reserved and no longer allowed.
    pub left_out: Vec<String>,
}

impl Resolved {
    /// Removes the variables that this value of `cfgstore.env_allow` does not cover, and returns a sentence for each.
    pub fn keep_allowed(&mut self, allowed: &str) -> Vec<String> {
        let refused = Vec::from_iter(
            self.values
                .keys()
                .filter(|it| !matches(it, items(allowed)))
                .cloned(),
        );
        self.values.retain(|name, _| refused.binary_search(name).is_err());
        let sentence = |name| format!("{name} is not allowed; remove it, or add it to cfgstore.env_allow");
        refused.iter().map(sentence).collect()
    }
}

/// Returns the declaration and the published variables below [`Name::folder`], in key order.
pub fn entries<'a>(snapshot: &'a Snapshot, folder: &'a str) -> Result<Vec<Entry<'a>>> {
    if !snapshot.covers_prefix(folder.as_bytes()) {
        let message = cause!("this process has no permission to read {folder}")
            .hint("an administrator gives it to a site's user with `cfgctl env link ENV DIR --unix-user USER`, and to this host with `cfgctl env grant`, unless `cfgctl cluster status` names another cause");
        return Err(Error::new(ErrorKind::Denied, message));
    }
    let entries: std::result::Result<_, _> = snapshot.iter_prefix(folder.as_bytes()).collect();
    entries.map_err(|error| from_mirror(&error))
}

/// Returns a number that changes with the published variables below [`Name::folder`], and with their candidates if
/// those count.
pub fn digest(snapshot: &Snapshot, folder: &str, with_candidates: bool) -> Result<u64> {
    // No name has this byte.
    let below = |start: &[u8]| {
        snapshot
            .digest(start, &[start, &[u8::MAX]].concat())
            .map_err(|it| from_mirror(&it))
    };
    let candidates = with_candidates
        .then(|| below(&canary_key(folder.as_bytes())))
        .transpose()?;
    Ok(below(folder.as_bytes())? ^ candidates.unwrap_or(0))
}

/// Returns whether a key lies among the variables of a declared environment.
pub fn is_variable(snapshot: &Snapshot, key: &[u8]) -> bool {
    let folder = Name::of_key(key).map(|(name, _)| name.folder());
    let entry = folder.and_then(|folder| snapshot.get(folder.as_bytes()).ok()?);
    entry.is_some_and(|it| Declaration::is_entry(it.key, it.value))
}

impl Source {
    /// Advances, and returns the snapshot.
    pub fn newest(&mut self) -> Result<Arc<Snapshot>> {
        self.advance(
            coarse_now_ms(),
            MinRevision::default(),
            self.options().call_timeout,
        )?;
        Ok(self.snapshot().expect("a view has a snapshot").clone())
    }

    /// Advances, and returns the published variables. This works during an outage. `own` is as for [`Source::resolve`].
    pub fn environment(
        &mut self,
        name: &Name,
        own: impl Fn(&str, bool) -> Option<String>,
    ) -> Result<Resolved> {
        let snapshot = self.newest()?;
        self.resolve(name, &entries(&snapshot, &name.folder())?, own)
    }

    /// Decrypts and resolves [`entries`]. It returns all variables or none, because an application's default could
    /// select another database. `own` gets each name and whether it is a secret. Its result replaces the stored value,
    /// also in references.
    pub fn resolve(
        &self,
        name: &Name,
        entries: &[Entry<'_>],
        own: impl Fn(&str, bool) -> Option<String>,
    ) -> Result<Resolved> {
        let folder = name.folder();
        let missing = |problem| {
            let hint = format!("compare the name with `cfgctl env list`, or run `cfgctl env import {name}`");
            Error::new(
                ErrorKind::NotFound,
                cause!("the environment {name} {problem}").hint(hint),
            )
        };
        let declaration = (entries.first().filter(|it| it.key == folder.as_bytes()))
            .and_then(|it| Declaration::parse(it.value))
            .ok_or_else(|| missing("does not exist"))?;
        let (mut texts, mut secrets, mut keyring) = (BTreeMap::new(), BTreeSet::new(), None);
        for entry in &entries[1..] {
            let variable = String::from_utf8_lossy(&entry.key[folder.len()..]).into_owned();
            let stored = Stored::parse(entry.value).map_err(|it| it.of(&variable))?;
            if stored.is_secret() {
                secrets.insert(variable.clone());
                if keyring.is_none() {
                    keyring = self.environment_keyring(name)?;
                }
            }
            let text = stored
                .open(entry.key, keyring.as_ref())
                .map_err(|it| it.of(&variable))?;
            let text = own(&variable, secrets.contains(&variable)).map_or(text, Text::literal);
            texts.insert(variable, text);
        }
        let (left_out, values): (BTreeMap<_, _>, _) =
            (resolve(name, &texts)?.into_iter()).partition(|it| is_reserved(&it.0, &declaration.allowed));
        if values.is_empty() {
            return Err(missing("has no variables"));
        }
        Ok(Resolved {
            values,
            secrets,
            left_out: left_out.into_keys().collect(),
        })
    }
}
