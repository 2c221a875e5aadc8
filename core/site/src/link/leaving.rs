//! Checks for `cfgctl env unlink` that an application gets the same variables without its link. It then returns to its
//! dotenv files, which may have been cleaned, or have old values.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A *copy* of the application is a folder
//! with its code, such as one release. A *record* is what `env setup` has noted about the site.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_import::{APP_ENV, DUMP, SeenVariable, Values};
use cfgstore_links::deployment::{copies, live_first};
use cfgstore_links::frameworks::{Framework, cakephp, laravel};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, dotenv};

use super::finding::{Finding, LinkVerdict, any_of};
use super::folders::exit_of;
use crate::access::SiteReader;
use crate::application::{SiteRecord, Sources, find_files, values_from};

/// A link that is about to be removed.
pub(super) struct Departure<'a> {
    pub link: &'a Link,
    /// The directory that the command has named.
    pub named: &'a Path,
    /// `None` if the site was linked without `env setup`.
    pub record: Option<&'a SiteRecord>,
    pub site: SiteReader,
    /// The values that the link gives now.
    pub stored: &'a dotenv::Values,
}

impl Departure<'_> {
    /// Returns the failures and warnings about removing the link. `others` are the links that remain, and `unreadable`
    /// has each program with a dotenv file that it may not read.
    pub fn examine(&self, others: &Links, unreadable: &[(String, String)]) -> LinkVerdict {
        let mut verdict = LinkVerdict::default();
        // Without a copy there is nothing to compare. That is a failure only if a symbolic link leads out of the site.
        let Some(any_copy) = copies(&self.link.directory).pop_last() else {
            verdict
                .failing
                .extend(exit_of(self.link).map(Finding::LeavesSite));
            return verdict;
        };

        // If an outer link takes over, the files do not matter.
        if let Some(place) = others.covering(&any_copy.join("index.php")) {
            if place.link.environment() != self.link.environment() {
                verdict.failing.push(Finding::OuterLinkApplies {
                    environment: place.link.environment().into(),
                    directory: place.link.directory.clone(),
                });
            }
            return verdict;
        }

        // The live copy's files cannot be compared if root refuses to read one.
        if let Some(refused) = live_first(&self.link.directory)
            .take(1)
            .find_map(|copy| self.site.refused_dotenv(&copy))
        {
            verdict.failing.push(Finding::NotCompared(refused));
            return verdict;
        }

        // Compare the live copy, or else the newest one whose files have values.
        let with_values =
            live_first(&self.link.directory).find_map(|copy| Some((self.values_of(&copy)?, copy)));
        let (in_files, copy) = with_values.unwrap_or((Values::new(), any_copy));
        verdict.warnings.extend(self.lacking_releases());
        verdict.failing.extend(self.changed_values(&copy, &in_files));
        verdict.failing.extend(closed_files(&copy, &in_files, unreadable));

        // Caches may still have older values than the files.
        if copy.join(DUMP).is_file() {
            verdict.warnings.push(Finding::DumpInOpcache);
        }
        let modified = |name: &str| {
            copy.join(name)
                .metadata()
                .and_then(|metadata| metadata.modified())
                .ok()
        };
        let cached = modified(laravel::CONFIG_CACHE);
        if cached.is_some() && cached < modified(".env") && !self.link.has(KEEP_CONFIG_CACHE) {
            verdict.failing.push(Finding::OldConfigCache(copy));
        }
        verdict
    }

    fn framework_of(&self, copy: &Path) -> Framework {
        self.record
            .map_or_else(|| Framework::of(copy), |record| record.framework)
    }

    fn sources_of(&self, copy: &Path) -> Sources {
        match self.record {
            Some(record) => record.sources(),
            None => Sources::of(Framework::of(copy), &self.site, copy),
        }
    }

    /// Returns the values that a copy would get from its dotenv files, or `None` if it has no readable ones.
    fn values_of(&self, copy: &Path) -> Option<Values> {
        let app_env = self
            .record
            .and_then(|record| record.app_env_from_outside(self.stored.get(APP_ENV)));
        values_from(&self.site, copy, app_env, &self.sources_of(copy))
    }

    /// Finds the releases whose files lack stored variables, because `env clean` removes the lines of earlier releases
    /// too.
    fn lacking_releases(&self) -> Option<Finding> {
        // Without a record, nothing was cleaned.
        self.record?;
        let lacks_values = |copy: &PathBuf| {
            let in_files = self.values_of(copy);
            in_files.is_some_and(|in_files| self.stored.keys().any(|name| !in_files.contains_key(name)))
        };
        any_of(live_first(&self.link.directory).filter(lacks_values)).map(Finding::ReleasesLackValues)
    }

    /// Finds the stored variables for which the files of a copy have another value or none.
    fn changed_values(&self, copy: &Path, in_files: &Values) -> Option<Finding> {
        let is_changed =
            |name: &&String| in_files.get(*name).map(SeenVariable::value).as_ref() != self.stored.get(*name);
        Some(Finding::FilesLackValues {
            names: any_of(self.stored.keys().filter(is_changed).cloned())?,
            copy: copy.into(),
            environment: self.link.environment().into(),
            directory: self.loads_files(copy).then(|| self.named.into()),
        })
    }

    /// Returns whether the application is known to load dotenv files. For any other application, a restored file would
    /// be useless, and its web server might serve it to the public.
    fn loads_files(&self, copy: &Path) -> bool {
        let has_recorded_files = self.record.is_some_and(|record| !record.files.is_empty());
        let has_files = || {
            // Only an empty result shows that there are no files. An error does not.
            let found = find_files(&self.site, copy, None, &self.sources_of(copy));
            !found.is_ok_and(|found| found.files.is_empty())
        };
        has_recorded_files
            || matches!(self.framework_of(copy), Framework::Laravel | Framework::Symfony)
            || has_files()
    }
}

/// Finds the files that the application needs without its link, and that one of its programs cannot read.
fn closed_files(copy: &Path, in_files: &Values, unreadable: &[(String, String)]) -> Vec<Finding> {
    let loaded = in_files.values().map(|seen| seen.line.source.as_str());
    let names = BTreeSet::from_iter(loaded.chain([".env", DUMP, cakephp::DOTENV]));

    let finding = |name: &str| {
        let file = copy.join(name).display().to_string();
        let kept_out = unreadable.iter().filter(|(_, closed)| *closed == file);
        let programs = any_of(kept_out.map(|(program, _)| program.clone()))?;
        Some(Finding::CannotReadFile { programs, file })
    };
    names.into_iter().filter_map(finding).collect()
}
