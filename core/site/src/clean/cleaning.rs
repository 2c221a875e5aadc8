//! The steps of `cfgctl env clean`: find the site, plan, look for what still needs the files, and write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, Error, ErrorKind, Options, cause, shell_word};
use cfgstore_import::Reader;
use cfgstore_join::pb::UsageFinding;
use cfgstore_links::deployment::{children, live_first};
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::file::readable_links;
use cfgstore_links::frameworks::laravel::CONFIG_CACHE;
use cfgstore_links::resolve::Exit;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools};

use super::files::{Dotenv, SiteFiles, Spared};
use super::known::Known;
use crate::access::{SiteReader, writer};
use crate::application::{Site, compose};
use crate::link::exit_of;
use crate::link::{Finding, HostUsage, any_of, named_users, obstacles_of, running, try_as_programs};
use crate::php::{Obstacle, Php, jobs};

/// A shorter secret, such as `root`, is a part of other text by chance.
const MIN_SEARCHED_BYTES: usize = 8;

/// Something that still reads a site's files, or keeps its secrets.
pub enum CleanFinding {
    Leftover {
        file: PathBuf,
        names: Vec<String>,
    },
    Process(UsageFinding),
    WithoutExtension {
        directory: PathBuf,
        obstacle: Obstacle,
    },
    Link(Finding),
    /// With another reader than Compose's, the Compose file may serve only developers.
    EnvFile {
        file: PathBuf,
        is_read_by_compose: bool,
    },
    Job {
        job: PathBuf,
        file: PathBuf,
        environment: String,
    },
}

#[derive(Default)]
pub struct Dependants {
    /// These would fail without the lines.
    pub obstacles: Vec<CleanFinding>,
    pub warnings: Vec<CleanFinding>,
}

/// A site that `env setup` has linked.
pub struct MovedSite {
    pub record: Site,
    pub environment: Name,
    /// All links of this host.
    pub all: Links,
    /// There is at least one.
    links: Vec<Link>,
}

impl MovedSite {
    pub fn find(directory: &Path) -> Result<MovedSite, Error> {
        let all = Links::new(readable_links());
        let record = Site::find(directory)?;
        let is_own = |link: &&Link| {
            record
                .as_ref()
                .is_some_and(|site| site.has(link) && link.environment() == site.environment)
        };

        let links = any_of(all.lines().iter().filter(is_own).cloned());
        let Some((record, links)) = record.zip(links) else {
            let hint = format!(
                "run `sudo cfgctl env setup ENV {}`, which also takes over an existing link",
                shell_word(directory)
            );
            let message = cause!("{} has no link from `env setup`", directory.display());
            return Err(Error::new(ErrorKind::InvalidArgument, message.hint(hint)));
        };
        Ok(MovedSite {
            environment: record.environment.parse()?,
            record,
            all,
            links,
        })
    }

    /// Returns the copies that get their variables from the site's links, the live one first.
    fn copies(&self) -> Vec<PathBuf> {
        let is_covered = |copy: &PathBuf| {
            let place = self.all.covering(&copy.join("index.php"));
            place.is_some_and(|place| self.links.contains(&place.link))
        };
        let all = self.links.iter().flat_map(|link| live_first(&link.directory));
        all.filter(is_covered).collect()
    }
}

/// What would be removed.
pub struct Cleaning<'a> {
    site: &'a MovedSite,
    reader: SiteReader,
    programs: Vec<Php>,
    known: Known,
    copies: Vec<PathBuf>,
    pub files: Vec<Dotenv>,
    /// The new content of those that change, by their position.
    contents: BTreeMap<usize, Vec<u8>>,
    /// Laravel's unused caches by their real paths, each with its copy.
    caches: BTreeMap<PathBuf, PathBuf>,
}

impl<'a> Cleaning<'a> {
    pub async fn plan(
        site: &'a MovedSite,
        client: &Client,
        timeout: Duration,
    ) -> Result<Cleaning<'a>, Error> {
        let link = &site.links[0];
        let programs = Php::all(timeout);
        let own_programs = programs.iter().filter(|php| php.may_run(link));
        let allowed = Vec::from_iter(own_programs.filter_map(|php| php.settings.get("env_allow").cloned()));
        let known = Known::read(client, &site.environment, &allowed).await?;

        let reader = SiteReader::of_link(link);
        let site_files = SiteFiles {
            site: &site.record,
            reader: &reader,
            users: named_users(link),
            links: &site.all,
        };
        let copies = site.copies();
        if copies.is_empty()
            && let Some(exit) = exit_of(link)
        {
            let message = cause!("cannot clean {}, because {exit}", link.directory.display());
            return Err(Error::new(ErrorKind::InvalidArgument, message.hint(Exit::ADVICE)));
        }
        let files = site_files.examine(&copies, &known);

        let mut caches = BTreeMap::new();
        for copy in &copies {
            if !link.has(KEEP_CONFIG_CACHE)
                && let Ok(route) = site.record.route_to(&copy.join(CONFIG_CACHE))
                && route.real.ends_with(CONFIG_CACHE)
                && site_files.may_change(&route)
            {
                caches.insert(route.real, copy.clone());
            }
        }

        Ok(Cleaning {
            contents: new_contents(&files, &site.environment)?,
            site,
            reader,
            programs,
            known,
            copies,
            files,
            caches,
        })
    }

    pub fn caches(&self) -> Vec<&Path> {
        self.caches.keys().map(PathBuf::as_path).collect()
    }

    pub fn is_done(&self) -> bool {
        self.contents.is_empty() && self.caches.is_empty()
    }

    /// Finds the files that stay and have a present secret, such as an editor's backup.
    pub fn leftovers(&self) -> Vec<CleanFinding> {
        let own_files = self.files.iter().map(Dotenv::real);
        let folders_of_files = own_files
            .filter_map(Path::parent)
            .filter(|folder| self.may_search(folder));
        let folders = self.copies.iter().map(PathBuf::as_path).chain(folders_of_files);

        let is_cleaned = |other: &Path| {
            self.files
                .iter()
                .any(|file| file.real() == other && file.spared.is_none())
        };
        let mut others = BTreeSet::from_iter(folders.flat_map(children));
        others.retain(|other| dotenv::is_dotenv(other) && !other.is_symlink() && !is_cleaned(other));
        let shared = self
            .files
            .iter()
            .filter(|file| matches!(file.spared, Some(Spared::NotOwn)));
        others.extend(shared.map(|file| file.real().to_owned()));

        let examine = |file: PathBuf| {
            Some(CleanFinding::Leftover {
                names: any_of(self.secrets_in(&file))?,
                file,
            })
        };
        others.into_iter().filter_map(examine).collect()
    }

    /// A site must not make root search another folder by pointing into it.
    fn may_search(&self, folder: &Path) -> bool {
        let has_own_file = |file: &Dotenv| file.spared.is_none() && file.real().parent() == Some(folder);
        self.site.record.contains(folder) || self.files.iter().any(has_own_file)
    }

    /// The file may be malformed, and may have a secret in a comment or in an earlier line.
    fn secrets_in(&self, file: &Path) -> Vec<String> {
        let text = self.reader.text_of(file);
        let parsed = dotenv::lines(&self.reader, &[file.into()], &dotenv::Values::new());

        let is_in_file = |name: &&String| {
            let Some(secret) = self
                .known
                .present
                .get(*name)
                .filter(|secret| !["", "null"].contains(&secret.as_str()))
            else {
                return false;
            };
            let has_line = parsed
                .get(*name)
                .is_some_and(|line| line.value.as_ref() == Some(secret));
            has_line || (secret.len() >= MIN_SEARCHED_BYTES && text.contains(*name) && text.contains(secret))
        };
        self.known.secrets.iter().filter(is_in_file).cloned().collect()
    }

    /// Finds what would miss the lines.
    pub fn dependants(&self, store: &Options, timeout: Duration) -> Dependants {
        let MovedSite {
            links,
            all,
            environment,
            ..
        } = self.site;
        let mut found = Dependants::default();

        if let Some(usage) = HostUsage::find(store, &running(all)) {
            let unrecorded = usage.findings(environment, all.lines()).into_iter();
            let unrecorded = unrecorded.filter(|finding| finding.cause == "unrecorded");
            found.obstacles.extend(unrecorded.map(CleanFinding::Process));
        }
        for obstacle in obstacles_of(&self.programs, &links[0]) {
            found.obstacles.push(CleanFinding::WithoutExtension {
                directory: links[0].directory.clone(),
                obstacle: obstacle.clone(),
            });
        }
        for verdict in try_as_programs(links, all, &[], timeout) {
            if verdict.working.is_empty() {
                found
                    .obstacles
                    .extend(verdict.failing.into_iter().map(CleanFinding::Link));
            }
        }

        self.add_other_readers(&mut found);
        found
    }

    /// Finds the containers and jobs that read a file without PHP.
    fn add_other_readers(&self, found: &mut Dependants) {
        let env_files = Vec::from_iter(
            self.copies
                .iter()
                .flat_map(|copy| compose::env_files(&self.reader, copy)),
        );
        let is_read_by_compose = self.site.record.reader() == Some(Reader::Compose);

        for file in self.contents.keys().map(|position| self.files[*position].real()) {
            if env_files.iter().any(|env_file| env_file.path == file) {
                let list = if is_read_by_compose {
                    &mut found.obstacles
                } else {
                    &mut found.warnings
                };
                list.push(CleanFinding::EnvFile {
                    file: file.into(),
                    is_read_by_compose,
                });
            }
            for job in jobs::naming(file) {
                found.warnings.push(CleanFinding::Job {
                    job,
                    file: file.into(),
                    environment: self.site.environment.to_string(),
                });
            }
        }
    }

    /// Finds the tools of the live copy that the link leaves on the files.
    pub fn unlisted_tools(&self) -> Option<Finding> {
        describe_unlisted_tools(self.copies.first()?, &self.site.links[0]).map(Finding::UnlistedTools)
    }

    pub fn apply(self) -> Result<(), Error> {
        for (position, content) in &self.contents {
            let file = &self.files[*position];
            writer::replace(&file.content, content).map_err(|error| not_cleaned(file.real(), &error))?;
        }

        for (cache, copy) in &self.caches {
            let failed = |error| not_cleaned(cache, &error);
            // The old cache has counted as the wish for a new one, which a rollback to this release needs too.
            if self.site.links[0].caches_config() {
                self.site.record.stamp(copy).map_err(failed)?;
            }
            writer::remove(cache).map_err(failed)?;
        }
        Ok(())
    }
}

fn new_contents(files: &[Dotenv], environment: &Name) -> Result<BTreeMap<usize, Vec<u8>>, Error> {
    let comment = format!("The other values are in cfgstore. See them with: cfgctl env list {environment}");
    let spared = files.iter().filter(|file| file.spared.is_some());
    let defaults = spared
        .flat_map(|file| file.names.keys().map(String::as_str))
        .collect();

    let mut contents = BTreeMap::new();
    for (position, file) in files.iter().enumerate() {
        if !file.removed().is_empty() {
            let content = file.cleaned(&comment, &defaults);
            contents.insert(
                position,
                content.map_err(|error| not_cleaned(file.real(), &error))?,
            );
        }
    }
    Ok(contents)
}

fn not_cleaned(file: &Path, error: &io::Error) -> Error {
    let message = cause!("cannot clean {}: {error}", file.display())
        .hint("the site keeps running; correct that, and repeat this command");
    Error::new(ErrorKind::InvalidArgument, message)
}
