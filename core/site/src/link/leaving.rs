//! Checks that an application gets the same variables without its link, and finds the way there.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_documents::Dialect;
use cfgstore_import::{APP_ENV, DUMP, Reader, Seen, Values};
use cfgstore_links::deployment::{copies, live_first};
use cfgstore_links::frameworks::{Framework, cakephp, laravel, symfony};
use cfgstore_links::resolve::Route;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, dotenv};
use cfgstore_os::User;

use super::finding::{Appending, Finding, Leaving, Verdict, Writer, any_of};
use super::folders::exit_of;
use crate::access::{SiteReader, is_safe_to_use, owner_of};
use crate::application::{Site, Sources, find_files, values_from};

/// A link that is about to be removed.
pub(super) struct Departure<'a> {
    pub link: &'a Link,
    pub record: Option<&'a Site>,
    pub site: SiteReader,
    pub stored: &'a dotenv::Values,
}

impl Departure<'_> {
    /// `others` are the links that remain, and `unreadable` is [`Verdict::unreadable`].
    pub fn examine(&self, others: &Links, unreadable: &[(String, String)]) -> Verdict {
        let mut verdict = Verdict::default();
        let Some(last) = copies(&self.link.directory).pop_last() else {
            verdict
                .failing
                .extend(exit_of(self.link).map(Finding::LeavesSite));
            return verdict;
        };
        if let Some(place) = others.covering(&last.join("index.php")) {
            if place.link.environment() != self.link.environment() {
                verdict.failing.push(Finding::OuterLinkApplies {
                    environment: place.link.environment().into(),
                    directory: place.link.directory.clone(),
                });
            }
            return verdict;
        }

        if let Some(refused) = live_first(&self.link.directory)
            .take(1)
            .find_map(|copy| self.site.refused_dotenv(&copy))
        {
            verdict.failing.push(Finding::NotCompared(refused));
            return verdict;
        }

        let with_values =
            live_first(&self.link.directory).find_map(|copy| Some((self.values_of(&copy)?, copy)));
        let (own, copy) = with_values.unwrap_or((Values::new(), last));
        verdict.warnings.extend(self.lacking_releases());
        verdict.failing.extend(self.changed_values(&copy, &own));
        verdict.failing.extend(closed_files(&copy, &own, unreadable));

        if copy.join(DUMP).is_file() {
            verdict.warnings.push(Finding::DumpInOpcache);
        }
        let modified = |name: &str| copy.join(name).metadata().and_then(|found| found.modified()).ok();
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

    fn values_of(&self, copy: &Path) -> Option<Values> {
        values_from(&self.site, copy, None, &self.sources_of(copy))
    }

    /// `env clean` has also removed the lines of earlier releases.
    fn lacking_releases(&self) -> Option<Finding> {
        self.record?;
        let lacks_values = |copy: &PathBuf| {
            let own = self.values_of(copy);
            own.is_some_and(|own| self.stored.keys().any(|name| !own.contains_key(name)))
        };
        any_of(live_first(&self.link.directory).filter(lacks_values)).map(Finding::ReleasesLackValues)
    }

    fn changed_values(&self, copy: &Path, own: &Values) -> Option<Finding> {
        let is_changed = |name: &&String| own.get(*name).map(Seen::value).as_ref() != self.stored.get(*name);
        Some(Finding::FilesLackValues {
            names: any_of(self.stored.keys().filter(is_changed).cloned())?,
            copy: copy.into(),
            environment: self.link.environment().into(),
            leaving: self.way_back(copy),
        })
    }

    /// Returns `None` if the application is not known to load any file. A new one could then only end up on the web.
    fn way_back(&self, copy: &Path) -> Option<Leaving> {
        let framework = self.framework_of(copy);
        let mut sources = self.sources_of(copy);
        if let Some(record) = self.record {
            sources.files.clone_from(&record.files);
        }

        let found = find_files(&self.site, copy, None, &sources).unwrap_or_default();
        if framework == Framework::Symfony || Reader::dialect(found.reader) == Dialect::Symfony {
            return Some(self.way_back_to_symfony(copy, &sources));
        }

        let mut names = sources.files.iter().map(String::as_str).rev().chain([".env"]);
        match (names.find(|name| copy.join(name).is_file()), framework) {
            (None, Framework::Laravel) => Some(Leaving::CreateAndAppend(appending(copy, ".env", &sources))),
            (None, _) => None,
            (Some(name), Framework::Codeigniter) => {
                Some(Leaving::ReplaceLines(appending(copy, name, &sources)))
            }
            (Some(name), _) => Some(Leaving::Append(appending(copy, name, &sources))),
        }
    }

    fn way_back_to_symfony(&self, copy: &Path, sources: &Sources) -> Leaving {
        let app_env = self.stored.get(APP_ENV).map_or("prod", String::as_str);
        let mut name = symfony::LOCAL.to_owned();

        // A deployment usually shares only .env.local, but a committed file may outrank that one.
        if let [committed, last] = &symfony::own_dotenv(app_env)[..] {
            let differs = |(name, value): (&String, &String)| {
                self.stored.get(name).is_some_and(|stored| stored != value)
            };
            if copy.join(last).is_file()
                || dotenv::assignments(&self.site, &copy.join(committed))
                    .iter()
                    .any(differs)
            {
                name.clone_from(last);
            }
        }

        // A rollback, or PHP's cache of real paths, would use the dump of an earlier release.
        let copies_with_dump = live_first(&self.link.directory).filter(|copy| copy.join(DUMP).is_file());
        Leaving::Symfony {
            is_new: !copy.join(&name).is_file(),
            appending: appending(copy, &name, sources),
            dumps: copies_with_dump
                .map(|copy| (copy.join(DUMP), writer_of(&copy)))
                .collect(),
        }
    }
}

fn closed_files(copy: &Path, own: &Values, unreadable: &[(String, String)]) -> Vec<Finding> {
    let loaded = own.values().map(|seen| seen.line.source.as_str());
    let names = BTreeSet::from_iter(loaded.chain([".env", DUMP, cakephp::DOTENV]));

    let finding = |name: &str| {
        let file = copy.join(name).display().to_string();
        let kept_out = unreadable.iter().filter(|(_, closed)| *closed == file);
        let programs = any_of(kept_out.map(|(program, _)| program.clone()))?;
        Some(Finding::CannotReadFile { programs, file })
    };
    names.into_iter().filter_map(finding).collect()
}

fn appending(copy: &Path, name: &str, sources: &Sources) -> Appending {
    let file = copy.join(name);
    let is_private = |file: &Path| file.metadata().is_ok_and(|found| found.mode() & 0o004 == 0);
    let mut others = sources.files.iter().map(|other| copy.join(other));
    let model = if file.is_file() && !is_private(&file) {
        others.find(|other| is_private(other))
    } else {
        None
    };

    // Once it has the owner of the model, only that user can write to it.
    let writer = match &model {
        Some(_) if !is_safe_to_use(&file) => writer_of(model.as_deref().unwrap_or(&file)),
        _ if file.is_symlink() || file.exists() => writer_of(&file),
        _ => writer_of(copy),
    };
    Appending {
        name: name.into(),
        is_read_only: file.metadata().is_ok_and(|found| found.mode() & 0o200 == 0),
        file,
        reader: sources.reader,
        writer,
        model,
    }
}

/// Returns the user whose rights suffice to change a file or folder, and reach no further than its site.
fn writer_of(path: &Path) -> Writer {
    if is_safe_to_use(path) {
        return Writer::Root;
    }
    let Ok(route) = Route::to(path) else {
        return Writer::Nobody;
    };

    let is_hard_link = route
        .real
        .metadata()
        .is_ok_and(|found| found.is_file() && found.nlink() > 1);
    match owner_of(&route.real) {
        Some(owner) if owner != 0 && route.exits().is_empty() && !is_hard_link => {
            Writer::User(User::name_of(owner))
        }
        _ => Writer::Nobody,
    }
}
