//! Fills the record that `cfgctl env setup` keeps of a site: the directories to link, the dotenv files, and what the
//! administrator has declined. A repeated command starts from the earlier record.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_client::Error;
use cfgstore_import::DotenvLibrary;
use cfgstore_links::deployment::{is_same_file_in_site, list_copies};
use cfgstore_links::frameworks::Framework;
use cfgstore_links::{Link, dotenv};

use super::error::SetupError;
use super::link_options::collect_declined;
use super::options::SetupOptions;
use crate::access::{Account, SiteReader, owner_of};
use crate::application::{
    DeploymentLayout, DotenvSources, SiteRecord, compose, find_dotenv_files, placeholder_links,
    reader_option_value, resolve_link_directory,
};

/// Returns the new record, which has no files yet. `previous_record` is the site's record so far, and `current_link`
/// its link.
pub(super) fn build_site_record(
    options: &SetupOptions,
    layout: &DeploymentLayout,
    previous_record: Option<&SiteRecord>,
    current_link: Option<&Link>,
) -> Result<SiteRecord, Error> {
    let environment = options.link.environment.to_string();
    // A record without files may be from before the first deployment, so its framework is detected anew.
    let recorded_framework = previous_record
        .filter(|site| !site.files.is_empty())
        .map(|site| site.framework);
    let was_importing =
        previous_record.is_some_and(|site| site.is_importing && site.environment == environment);

    Ok(SiteRecord {
        environment,
        root: layout.root.clone(),
        directories: directories_to_link(options, layout, previous_record, current_link)?,
        framework: (options.framework.or(recorded_framework))
            .unwrap_or_else(|| Framework::of(&layout.application)),
        reader: None,
        files: Vec::new(),
        has_usual_files: true,
        real_files: Vec::new(),
        declined: collect_declined(&options.link, previous_record.map(|site| &site.declined)),
        // An interrupted import is resumed, unless the site has got a link since.
        is_importing: was_importing && current_link.is_none(),
        hidden: previous_record
            .map(|site| site.hidden.clone())
            .unwrap_or_default(),
    })
}

/// Returns the directories to link: those that the command names and those that the site has linked already, or else
/// the one that its layout suggests.
fn directories_to_link(
    options: &SetupOptions,
    layout: &DeploymentLayout,
    previous_record: Option<&SiteRecord>,
    current_link: Option<&Link>,
) -> Result<Vec<PathBuf>, Error> {
    let mut directories = Vec::new();
    for named in &options.link.directories {
        directories.push(resolve_link_directory(named, "use")?.path);
    }

    // Keep the directories that the site has linked already. Each of those links then gets the new options, and `env
    // unlink` later removes them all together.
    let belongs_to_site = |link: &&Link| {
        is_same_file_in_site(&link.directory, &layout.root)
            || list_copies(&link.directory).contains(&layout.application)
    };
    if let Some(link) = current_link.filter(belongs_to_site) {
        let linked_directories = match previous_record {
            Some(site) if site.has_link(link) => site.directories.clone(),
            _ => vec![link.directory.clone()],
        };
        directories.retain(|directory| !linked_directories.contains(directory));
        directories.extend(linked_directories);
    } else if directories.is_empty() {
        directories.extend(layout.directory.clone());
    }

    // A first link must cover the live copy. It does not if the layout has suggested no directory, and none was named.
    if current_link.is_none()
        && placeholder_links(&directories)
            .find_covering(&layout.application.join("index.php"))
            .is_none()
    {
        let application = layout.application.clone();
        return Err(SetupError::NoDirectoryToLink { application }.into());
    }
    Ok(directories)
}

/// Finds the dotenv files of the application's live copy.
pub(super) struct FileSearch<'a> {
    pub reader: &'a SiteReader,
    pub application: &'a Path,
}

impl FileSearch<'_> {
    /// Chooses the dotenv library and the files. The options outrank the `previous_record`, and that outranks what the
    /// framework suggests.
    pub fn choose_sources(
        &self,
        options: &SetupOptions,
        framework: Framework,
        previous_record: Option<&SiteRecord>,
    ) -> Result<DotenvSources, Error> {
        let recorded = previous_record.filter(|site| site.framework == framework && !site.files.is_empty());
        let mut sources = recorded.map_or_else(
            || DotenvSources::for_framework(framework, self.reader, self.application),
            SiteRecord::sources,
        );
        sources.reader = options.reader.or(sources.reader);

        let mut named = options.files.iter().map(|file| self.application.join(file));
        if let Some(missing) = named.find(|file| !file.is_file()) {
            return Err(SetupError::MissingFile(missing).into());
        }
        if !options.files.is_empty() {
            sources.files.clone_from(&options.files);
        }

        // If the files reach the application only as Compose's `env_file`, Compose's syntax applies.
        if recorded.is_none()
            && options.reader.is_none()
            && self.are_all_compose_env_files(options.app_env.as_deref(), &sources.files)
        {
            sources.reader = Some(DotenvLibrary::Compose);
        }
        Ok(sources)
    }

    /// Returns whether all of the application's dotenv files are an `env_file` of Compose. `chosen` are those files, or
    /// empty if `app_env` chooses them.
    fn are_all_compose_env_files(&self, app_env: Option<&str>, chosen: &[String]) -> bool {
        let mut files = Vec::from_iter(chosen.iter().map(|file| self.application.join(file)));
        files.retain(|file| file.exists());
        if chosen.is_empty() {
            files = dotenv::loaded_files(self.reader, self.application, app_env);
        }

        let compose_env_files = compose::find_env_files(self.reader, self.application);
        let is_compose_env_file = |file: &PathBuf| {
            compose_env_files
                .iter()
                .any(|env_file| !env_file.is_raw && env_file.is_same_file(file))
        };
        !files.is_empty() && files.iter().all(is_compose_env_file)
    }

    /// Finds the files that an import would read, and writes them and their library into the `site`'s record.
    pub fn record_files(
        &self,
        site: &mut SiteRecord,
        app_env: Option<&String>,
        sources: &DotenvSources,
    ) -> Result<(), Error> {
        let found = find_dotenv_files(self.reader, self.application, app_env, sources)?;
        let real_path = |file: &String| self.reader.cached_real_path(&self.application.join(file));

        site.reader = found.reader.map(reader_option_value);
        site.has_usual_files = sources.files.is_empty();
        site.real_files = found.files.iter().filter_map(real_path).collect();
        site.files = found.files;
        Ok(())
    }

    /// Fails if a dotenv file lies outside the site, and neither the application's owner nor a `named` user can read
    /// it. This applies even if root has made the symbolic link that leads there.
    pub fn check_external_files(&self, site: &SiteRecord, named: &BTreeSet<u32>) -> Result<(), Error> {
        let users = Vec::from_iter(named.iter().copied().chain(owner_of(self.application)));
        let is_unreadable = |file: &&PathBuf| {
            !file.starts_with(&site.root)
                && users
                    .iter()
                    .all(|user| Account::with_id(*user).can_read(file) == Some(false))
        };

        match site.real_files.iter().find(is_unreadable) {
            Some(file) => Err(SetupError::UnreadableExternalFile(file.clone()).into()),
            None => Ok(()),
        }
    }
}
