//! The steps of `cfgctl env clean`, which removes the lines of stored variables from a linked site's dotenv files.
//!
//! [`CleanPlan::plan`] decides which lines and caches can go. [`CleanPlan::find_dependent_programs`] looks for programs
//! that would miss them, [`CleanPlan::find_leftover_secrets`] for files in which secrets remain, and
//! [`CleanPlan::apply`] writes.
//!
//! A site is *linked* if a line in this host's file of links gives it the variables of a stored environment. That works
//! only for a PHP with cfgstore's extension, so containers, other programs and any PHP without it still need the files.
//! A *copy* of the application is a folder with its code, such as one release.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, Error, ErrorKind, Options, cause};
use cfgstore_import::DotenvLibrary;
use cfgstore_join::pb::UsageFinding;
use cfgstore_links::deployment::list_entries;
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::resolve::ForeignSymlink;
use cfgstore_links::{KEEP_CONFIG_CACHE, describe_unlisted_tools};

use super::files::{CLEANED_FILE_COMMENT, DotenvFile, SiteFiles, SkipReason, compose_folders};
use super::known::StoredValueHistory;
use super::site::LinkedSite;
use crate::access::{Launcher, SiteReader, writer};
use crate::application::containers::list_containers;
use crate::application::{compose, may_be_switched};
use crate::link::{
    HostServers, HostUsage, LinkFinding, ServedRequest, SiteServers, check_covers_only_target,
    collect_non_empty, find_escaping_symlink, find_running_commands, linked_user_ids, probe_links,
};
use crate::php::{LinkObstacle, jobs};

/// A file's text is searched only for secrets of this length. A shorter one, such as `root`, occurs in other text by
/// chance.
const MIN_SEARCHED_SECRET_BYTES: usize = 8;

/// A program that still reads a site's files, or a file that keeps its secrets.
pub enum CleanFinding {
    /// A file that stays has the present values of these secrets.
    Leftover { file: PathBuf, names: Vec<String> },
    /// A running command has not got its variables from the link.
    Process(UsageFinding),
    /// A PHP that may run the site ignores links.
    WithoutExtension {
        directory: PathBuf,
        obstacle: LinkObstacle,
    },
    /// A PHP that ignores links, and that does not count for this site.
    OtherPhp(LinkObstacle),
    /// A check of the link has found this.
    Link(LinkFinding),
    /// The link keeps this cache of Laravel's, which has the secrets.
    KeptCache(PathBuf),
    /// Requests load this cache of Laravel's, although the link does not keep it.
    UnexpectedCache(PathBuf),
    /// Compose gives this file to containers. If the site was imported with another reader than Compose's, the Compose
    /// file may serve only developers.
    EnvFile { file: PathBuf, is_read_by_compose: bool },
    /// A cron job or a service reads the file itself.
    Job {
        job: PathBuf,
        file: PathBuf,
        environment: String,
    },
}

/// The programs that may still read the files.
#[derive(Default)]
pub struct DependentPrograms {
    /// These would fail without the lines.
    pub obstacles: Vec<CleanFinding>,
    /// These would fail if they are in use here, which only the administrator knows. `--force` overrules them.
    pub suspects: Vec<CleanFinding>,
    /// These might need the lines, but do not prevent the cleaning.
    pub warnings: Vec<CleanFinding>,
}

/// The plan of what to remove from one site.
pub struct CleanPlan<'a> {
    site: &'a LinkedSite,
    reader: SiteReader,
    servers: HostServers,
    /// Whether a container engine has said what runs on this machine.
    has_container_engine: bool,
    /// The values that the store has or had.
    stored_values: StoredValueHistory,
    /// The copies of the application, the live one first.
    copies: Vec<PathBuf>,
    pub files: Vec<DotenvFile>,
    /// The new content of the files that change, by their index in `files`.
    contents: BTreeMap<usize, Vec<u8>>,
    /// Laravel's unused caches by their real paths, each with its copy.
    caches: BTreeMap<PathBuf, PathBuf>,
}

impl<'a> CleanPlan<'a> {
    /// Reads the store and the site's files, and decides which lines and caches can go. It changes nothing.
    /// `is_forced` says that no Compose file counts unless its project has a container.
    pub async fn plan(
        site: &'a LinkedSite,
        client: &Client,
        timeout: Duration,
        is_forced: bool,
    ) -> Result<CleanPlan<'a>, Error> {
        let link = &site.links[0];
        let servers = HostServers::find(Some(client.options()), timeout);
        // Each PHP that runs the site may limit the variables that it takes, with `cfgstore.env_allow`.
        let site_programs = servers.servers_for_link(link).programs.into_iter();
        let allow_lists =
            Vec::from_iter(site_programs.filter_map(|php| php.settings.get("env_allow").cloned()));
        let stored_values = StoredValueHistory::read(client, &site.environment, &allow_lists).await?;

        let reader = SiteReader::for_link(link);
        let site_files = SiteFiles {
            site: &site.record,
            reader: &reader,
            users: linked_user_ids(link),
            links: &site.all,
        };
        // A site has no copies if a symbolic link such as `current` leads out of it. That is an error, and not a clean
        // site.
        let copies = site.copies();
        if copies.is_empty()
            && let Some(exit) = find_escaping_symlink(link)
        {
            let message = cause!("cannot clean {}, because {exit}", link.directory.display());
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                message.hint(ForeignSymlink::ADVICE),
            ));
        }
        let containers = list_containers(&Launcher::new(timeout));
        let existing = containers.as_deref().unwrap_or_default();
        let files = site_files.plan_files(&copies, &stored_values, existing, is_forced);

        // Laravel's cached configuration has the secrets too. If requests still load such a cache despite the link, no
        // cache is known to be unused, and all of them stay.
        let mut caches = site_files.find_unused_caches(&copies, link);
        if site
            .links
            .iter()
            .any(|link| servers.servers_for_link(link).own_cache.is_some())
        {
            caches.clear();
        }

        Ok(CleanPlan {
            contents: build_cleaned_contents(&files, &site.environment)?,
            site,
            reader,
            servers,
            has_container_engine: containers.is_some(),
            stored_values,
            copies,
            files,
            caches,
        })
    }

    /// Returns the caches that will be deleted.
    pub fn caches(&self) -> Vec<&Path> {
        self.caches.keys().map(PathBuf::as_path).collect()
    }

    /// Returns whether there is nothing to remove.
    pub fn has_nothing_to_remove(&self) -> bool {
        self.contents.is_empty() && self.caches.is_empty()
    }

    /// Returns the files that stay whole because a container has them.
    pub fn files_kept_for_containers(&self) -> Vec<String> {
        let files = self.files.iter();
        let spared = files.filter(|file| matches!(file.spared, Some(SkipReason::ForContainer(_))));
        spared
            .map(|file| file.real_path().display().to_string())
            .collect()
    }

    /// Finds the files that stay and have a present secret, such as an editor's backup.
    pub fn find_leftover_secrets(&self) -> Vec<CleanFinding> {
        // Search the copies, and the folders in which the dotenv files really lie.
        let site_files = self.files.iter().map(DotenvFile::real_path);
        let folders_of_files = site_files
            .filter_map(Path::parent)
            .filter(|folder| self.may_search(folder));
        let folders = self.copies.iter().map(PathBuf::as_path).chain(folders_of_files);

        // The candidates are all dotenv files there that are not cleaned, and the site's files that stay whole for
        // others.
        let is_cleaned = |other: &Path| {
            self.files
                .iter()
                .any(|file| file.real_path() == other && file.spared.is_none())
        };
        let mut candidates = BTreeSet::from_iter(folders.flat_map(list_entries));
        candidates.retain(|other| dotenv::is_dotenv(other) && !other.is_symlink() && !is_cleaned(other));
        let shared = self.files.iter().filter(|file| {
            matches!(
                file.spared,
                Some(SkipReason::NotOwnedBySite | SkipReason::ForContainer(_))
            )
        });
        candidates.extend(shared.map(|file| file.real_path().to_owned()));

        let to_finding = |file: PathBuf| {
            Some(CleanFinding::Leftover {
                names: collect_non_empty(self.find_secrets_in(&file))?,
                file,
            })
        };
        let mut findings = Vec::from_iter(candidates.into_iter().filter_map(to_finding));
        findings.extend(self.find_cache_in_use());
        findings
    }

    /// Returns a finding if the site runs on Laravel's own cache, which then stays with its secrets.
    fn find_cache_in_use(&self) -> Option<CleanFinding> {
        let links = &self.site.links;
        if let Some(cache) = links
            .iter()
            .find_map(|link| self.servers.servers_for_link(link).own_cache)
        {
            return Some(CleanFinding::UnexpectedCache(cache));
        }

        let cache = links[0].config_cache_in(self.copies.first()?)?;
        (links[0].has_option(KEEP_CONFIG_CACHE) && cache.is_file()).then_some(CleanFinding::KeptCache(cache))
    }

    /// Returns the last request that has got the site's variables.
    pub fn last_request(&self) -> Option<ServedRequest> {
        let links = self.site.links.iter();
        let requests = links.filter_map(|link| self.servers.servers_for_link(link).last_request);
        requests.min_by_key(|request| request.age)
    }

    /// Returns whether a container engine has said what runs on this machine.
    pub fn has_container_engine(&self) -> bool {
        self.has_container_engine
    }

    /// Returns whether to look for leftovers in a folder. A site must not make root search another folder by pointing
    /// into it.
    fn may_search(&self, folder: &Path) -> bool {
        let has_own_file =
            |file: &DotenvFile| file.spared.is_none() && file.real_path().parent() == Some(folder);
        self.site.record.contains(folder) || self.files.iter().any(has_own_file)
    }

    /// Returns the names of the secrets whose present values a file has. It also searches the text, because the file
    /// may be malformed, or have a secret in a comment or in an earlier line.
    fn find_secrets_in(&self, file: &Path) -> Vec<String> {
        let text = self.reader.text_of(file);
        let parsed = dotenv::read_last_assignments(&self.reader, &[file.into()], &dotenv::Values::new());

        let is_in_file = |name: &&String| {
            let Some(secret) = self
                .stored_values
                .present
                .get(*name)
                .filter(|secret| !["", "null"].contains(&secret.as_str()))
            else {
                return false;
            };
            let has_line = parsed
                .get(*name)
                .is_some_and(|line| line.value.as_ref() == Some(secret));
            has_line
                || (secret.len() >= MIN_SEARCHED_SECRET_BYTES
                    && text.contains(*name)
                    && text.contains(secret))
        };
        self.stored_values
            .secrets
            .iter()
            .filter(is_in_file)
            .cloned()
            .collect()
    }

    /// Finds the commands, servers, containers and jobs that would miss the removed lines.
    pub fn find_dependent_programs(&self, store: &Options, timeout: Duration) -> DependentPrograms {
        let LinkedSite {
            links,
            all,
            environment,
            ..
        } = self.site;
        let mut findings = DependentPrograms::default();

        // A running command, such as a queue worker, leaves a record of usage if it gets its variables from the link. A
        // command without a record may depend on the files.
        if let Some(usage) = HostUsage::find(store, &find_running_commands(all)) {
            let unrecorded = usage.findings(environment, all.lines()).into_iter();
            let unrecorded = unrecorded.filter(|finding| finding.cause == "unrecorded");
            findings.obstacles.extend(unrecorded.map(CleanFinding::Process));
        }
        self.check_php_servers(&mut findings);
        // A deployment may switch a symbolic link of which a link covers only the present target.
        for finding in links
            .iter()
            .filter_map(|link| check_covers_only_target(link, all))
        {
            let list = match &finding {
                LinkFinding::CoversOnlyTarget { symlink, .. } if may_be_switched(symlink).unwrap_or(true) => {
                    &mut findings.suspects
                }
                _ => &mut findings.warnings,
            };
            list.push(CleanFinding::Link(finding));
        }
        findings
            .suspects
            .extend(self.find_unlisted_tools().map(CleanFinding::Link));
        // Try each link as the host's PHP programs. Failures are obstacles only if the link works for none of them.
        for verdict in probe_links(links, all, &[], timeout) {
            if verdict.working.is_empty() {
                findings
                    .obstacles
                    .extend(verdict.failing.into_iter().map(CleanFinding::Link));
            }
        }

        self.check_containers_and_jobs(&mut findings);
        findings
    }

    /// Finds the PHP programs that may run the site without its link.
    fn check_php_servers(&self, findings: &mut DependentPrograms) {
        // Examine the link with the latest request. If links are nested, the extension records a request only for the
        // innermost one.
        let all = self
            .site
            .links
            .iter()
            .map(|link| self.servers.servers_for_link(link));
        let age_of_request = |serving: &SiteServers<'_>| {
            serving
                .last_request
                .as_ref()
                .map_or(Duration::MAX, |request| request.age)
        };
        let Some(serving) = all.min_by_key(age_of_request) else {
            return;
        };

        // A PHP that ignores links is an obstacle if it may run this site. If it seems not to, it only gets a warning.
        for obstacle in serving.obstacles.union(&serving.of_other_kinds) {
            findings.obstacles.push(CleanFinding::WithoutExtension {
                directory: self.site.links[0].directory.clone(),
                obstacle: (*obstacle).clone(),
            });
        }
        let others = serving.ruled_out.union(&serving.of_other_users);
        findings
            .warnings
            .extend(others.map(|obstacle| CleanFinding::OtherPhp((*obstacle).clone())));
    }

    /// Finds the containers and jobs that read a file without PHP.
    fn check_containers_and_jobs(&self, findings: &mut DependentPrograms) {
        let is_read_by_compose = self.site.record.reader() == Some(DotenvLibrary::Compose);

        for dotenv in self.contents.keys().map(|position| &self.files[*position]) {
            let file = dotenv.real_path();
            let folders = compose_folders(&self.copies, &self.site.record, file).into_iter();
            let mut env_files = folders.flat_map(|folder| compose::find_env_files(&self.reader, folder));
            if env_files.any(|env_file| env_file.path == file) {
                let list = if is_read_by_compose {
                    &mut findings.obstacles
                } else {
                    &mut findings.suspects
                };
                list.push(CleanFinding::EnvFile {
                    file: file.into(),
                    is_read_by_compose,
                });
            }
            for job in jobs::find_jobs_reading(file, &self.reader) {
                findings.suspects.push(CleanFinding::Job {
                    job,
                    file: file.into(),
                    environment: self.site.environment.to_string(),
                });
            }
        }
    }

    /// Finds the live copy's command-line tools, such as `wp`, that the link does not name, and that so still read the
    /// files.
    fn find_unlisted_tools(&self) -> Option<LinkFinding> {
        describe_unlisted_tools(self.copies.first()?, &self.site.links[0]).map(LinkFinding::UnlistedTools)
    }

    /// Rewrites the dotenv files, and deletes the unused caches.
    pub fn apply(self) -> Result<(), Error> {
        for (position, content) in &self.contents {
            let file = &self.files[*position];
            writer::replace_if_unchanged(&file.content, content)
                .map_err(|error| clean_error(file.real_path(), &error))?;
        }

        for (cache, copy) in &self.caches {
            let to_error = |error| clean_error(cache, &error);
            // The link's option `cache-config` caches the configuration only of a release that asks for it. So far, the
            // old cache file has been that request. An empty stamp file replaces it, so that caching goes on, also
            // after a rollback to this release.
            if self.site.links[0].caches_config() {
                self.site.record.create_cache_stamp(copy).map_err(to_error)?;
            }
            writer::remove_file(cache).map_err(to_error)?;
        }
        Ok(())
    }
}

/// Returns the cleaned content of each file that loses a line, by its index.
fn build_cleaned_contents(
    files: &[DotenvFile],
    environment: &Name,
) -> Result<BTreeMap<usize, Vec<u8>>, Error> {
    let comment = format!("{CLEANED_FILE_COMMENT} See them with: cfgctl env list {environment}");
    // The files that stay whole, such as those in git, keep their lines as defaults.
    let spared = files.iter().filter(|file| file.spared.is_some());
    let defaults = spared
        .flat_map(|file| file.names.keys().map(String::as_str))
        .collect();

    let mut contents = BTreeMap::new();
    for (position, file) in files.iter().enumerate() {
        if !file.removed_names().is_empty() {
            let content = file.cleaned_content(&comment, &defaults);
            contents.insert(
                position,
                content.map_err(|error| clean_error(file.real_path(), &error))?,
            );
        }
    }
    Ok(contents)
}

fn clean_error(file: &Path, error: &io::Error) -> Error {
    let message = cause!("cannot clean {}: {error}", file.display())
        .hint("the site keeps running; correct that, and repeat this command");
    Error::new(ErrorKind::InvalidArgument, message)
}
