//! Checks for `cfgctl env unlink` that an application gets the same variables without its link. It then returns to its
//! dotenv files, which may have been cleaned, or have old values.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A *copy* of the application is a folder
//! with its code, such as one release. A *record* is what `env setup` has noted about the site.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_import::{APP_ENV, DOTENV_DUMP, ResolvedVariable, Values};
use cfgstore_links::deployment::{copies_live_first, list_copies};
use cfgstore_links::frameworks::{Framework, cakephp, laravel};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, dotenv};

use super::finding::{LinkFinding, LinkVerdict, collect_non_empty};
use super::folders::find_escaping_symlink;
use crate::access::SiteReader;
use crate::application::{DotenvSources, SiteRecord, find_dotenv_files, load_values_from};

/// The check of one link that is about to be removed.
pub(super) struct UnlinkCheck<'a> {
    pub link: &'a Link,
    /// The directory that the command has named.
    pub named: &'a Path,
    /// `None` if the site was linked without `env setup`.
    pub record: Option<&'a SiteRecord>,
    pub site_reader: SiteReader,
    /// The values that the link gives now.
    pub stored: &'a dotenv::Values,
}

impl UnlinkCheck<'_> {
    /// Returns the failures and warnings about removing the link. `remaining_links` are the links that remain, and
    /// `unreadable` has each program with a dotenv file that it may not read.
    pub fn run(&self, remaining_links: &Links, unreadable: &[(String, String)]) -> LinkVerdict {
        let mut verdict = LinkVerdict::default();
        // Without a copy there is nothing to compare. That is a failure only if a symbolic link leads out of the site.
        let Some(any_copy) = list_copies(&self.link.directory).pop_last() else {
            verdict
                .failing
                .extend(find_escaping_symlink(self.link).map(LinkFinding::LeavesSite));
            return verdict;
        };

        // If an outer link takes over, the files do not matter.
        if let Some(place) = remaining_links.find_covering(&any_copy.join("index.php")) {
            if place.link.environment() != self.link.environment() {
                verdict.failing.push(LinkFinding::OuterLinkApplies {
                    environment: place.link.environment().into(),
                    directory: place.link.directory.clone(),
                });
            }
            return verdict;
        }

        // The live copy's files cannot be compared if root refuses to read one.
        if let Some(denied) = copies_live_first(&self.link.directory)
            .take(1)
            .find_map(|copy| self.site_reader.find_denied_dotenv(&copy))
        {
            verdict.failing.push(LinkFinding::NotCompared(denied));
            return verdict;
        }

        // Compare the live copy, or else the newest one whose files have values.
        let with_values = copies_live_first(&self.link.directory)
            .find_map(|copy| Some((self.load_file_values(&copy)?, copy)));
        let (file_values, copy) = with_values.unwrap_or((Values::new(), any_copy));
        verdict.warnings.extend(self.check_releases());
        verdict
            .failing
            .extend(self.check_changed_values(&copy, &file_values));
        verdict
            .failing
            .extend(check_unreadable_files(&copy, &file_values, unreadable));

        // Caches may still have older values than the files.
        if copy.join(DOTENV_DUMP).is_file() {
            verdict.warnings.push(LinkFinding::DumpInOpcache);
        }
        let modified = |name: &str| {
            copy.join(name)
                .metadata()
                .and_then(|metadata| metadata.modified())
                .ok()
        };
        let cached = modified(laravel::CONFIG_CACHE);
        if cached.is_some() && cached < modified(".env") && !self.link.has_option(KEEP_CONFIG_CACHE) {
            verdict.failing.push(LinkFinding::OldConfigCache(copy));
        }
        verdict
    }

    fn framework_of(&self, copy: &Path) -> Framework {
        self.record
            .map_or_else(|| Framework::of(copy), |record| record.framework)
    }

    fn sources_of(&self, copy: &Path) -> DotenvSources {
        match self.record {
            Some(record) => record.sources(),
            None => DotenvSources::for_framework(Framework::of(copy), &self.site_reader, copy),
        }
    }

    /// Returns the values that a copy would get from its dotenv files, or `None` if it has no readable ones.
    fn load_file_values(&self, copy: &Path) -> Option<Values> {
        let app_env = self
            .record
            .and_then(|record| record.externally_set_app_env(self.stored.get(APP_ENV)));
        load_values_from(&self.site_reader, copy, app_env, &self.sources_of(copy))
    }

    /// Finds the releases whose files lack stored variables, because `env clean` removes the lines of earlier releases
    /// too.
    fn check_releases(&self) -> Option<LinkFinding> {
        // Without a record, nothing was cleaned.
        self.record?;
        let lacks_values = |copy: &PathBuf| {
            let file_values = self.load_file_values(copy);
            file_values
                .is_some_and(|file_values| self.stored.keys().any(|name| !file_values.contains_key(name)))
        };
        collect_non_empty(copies_live_first(&self.link.directory).filter(lacks_values))
            .map(LinkFinding::ReleasesLackValues)
    }

    /// Finds the stored variables for which the files of a copy have another value or none.
    fn check_changed_values(&self, copy: &Path, file_values: &Values) -> Option<LinkFinding> {
        let is_changed = |name: &&String| {
            file_values.get(*name).map(ResolvedVariable::value).as_ref() != self.stored.get(*name)
        };
        Some(LinkFinding::FilesLackValues {
            names: collect_non_empty(self.stored.keys().filter(is_changed).cloned())?,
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
            let found = find_dotenv_files(&self.site_reader, copy, None, &self.sources_of(copy));
            !found.is_ok_and(|found| found.files.is_empty())
        };
        has_recorded_files
            || matches!(self.framework_of(copy), Framework::Laravel | Framework::Symfony)
            || has_files()
    }
}

/// Finds the files that the application needs without its link, and that one of its programs cannot read.
fn check_unreadable_files(
    copy: &Path,
    file_values: &Values,
    unreadable: &[(String, String)],
) -> Vec<LinkFinding> {
    let loaded = file_values.values().map(|variable| variable.line.source.as_str());
    let names = BTreeSet::from_iter(loaded.chain([".env", DOTENV_DUMP, cakephp::DOTENV]));

    let finding = |name: &str| {
        let file = copy.join(name).display().to_string();
        let denied = unreadable
            .iter()
            .filter(|(_, unreadable_file)| *unreadable_file == file);
        let programs = collect_non_empty(denied.map(|(program, _)| program.clone()))?;
        Some(LinkFinding::CannotReadFile { programs, file })
    };
    names.into_iter().filter_map(finding).collect()
}
