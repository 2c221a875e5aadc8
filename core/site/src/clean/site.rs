//! Finds the linked site that `cfgctl env clean` or `env unlink --restore-files` names: its record from `env setup`,
//! its links, and the copies of its application, such as releases.
//!
//! A *link* is a line in this host's file of links, which gives an environment's variables to the PHP scripts in a
//! directory. One site may have several.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::{Error, ErrorKind, cause, shell_word};
use cfgstore_links::deployment::copies_live_first;
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{Link, Links, is_application};

use crate::access::SiteReader;
use crate::application::{
    DeploymentLayout, DotenvSources, Framework, SiteRecord, find_dotenv_files, reader_option_value,
};
use crate::link::{collect_non_empty, find_site_links};

/// A site whose variables have been moved from its dotenv files into the store.
pub struct LinkedSite {
    pub record: SiteRecord,
    pub environment: Name,
    /// All links of this host.
    pub all: Links,
    /// The site's own links, of which there is at least one.
    pub(super) links: Vec<Link>,
}

impl LinkedSite {
    /// Finds a site that `env setup` has linked.
    pub fn find(directory: &Path) -> Result<LinkedSite, Error> {
        let all = Links::new(read_links_or_empty());
        let record = SiteRecord::find(directory)?;
        let belongs_to_site = |link: &&Link| {
            record
                .as_ref()
                .is_some_and(|site| site.has_link(link) && link.environment() == site.environment)
        };

        let links = collect_non_empty(all.lines().iter().filter(belongs_to_site).cloned());
        let Some((record, links)) = record.zip(links) else {
            let hint = format!(
                "run `sudo cfgctl env setup ENV {}`, which also takes over an existing link",
                shell_word(directory)
            );
            let message = cause!("{} has no link from `env setup`", directory.display());
            return Err(Error::new(ErrorKind::InvalidArgument, message.hint(hint)));
        };
        Ok(LinkedSite {
            environment: record.environment.parse()?,
            record,
            all,
            links,
        })
    }

    /// Like [`LinkedSite::find`], but also finds a site that `env link` has linked. Such a site has no record, so one
    /// is worked out from its files.
    pub fn find_or_infer(directory: &Path) -> Result<LinkedSite, Error> {
        let all = Links::new(read_links_or_empty());
        let (record, links) = find_site_links(directory, &all)?;
        let record = match record {
            Some(record) => record,
            None => infer_record(&links)?,
        };
        Ok(LinkedSite {
            environment: links[0].environment().parse()?,
            record,
            all,
            links,
        })
    }

    /// Returns the copies that get their variables from the site's links, the live one first.
    pub(super) fn copies(&self) -> Vec<PathBuf> {
        // Links cover scripts, so ask about one in the copy. It need not exist.
        let is_covered = |copy: &PathBuf| {
            let place = self.all.find_covering(&copy.join("index.php"));
            place.is_some_and(|place| self.links.contains(&place.link))
        };

        // Start with the links whose directory is a symbolic link such as `current`, because that points at the live
        // copy. A pattern such as `releases/*` does not say which of its folders is live.
        let mut links = Vec::from_iter(&self.links);
        links.sort_by_key(|link| !link.directory.is_symlink());
        let mut seen = BTreeSet::new();
        let all = links
            .into_iter()
            .flat_map(|link| copies_live_first(&link.directory));
        all.filter(|copy| is_covered(copy) && seen.insert(copy.clone()))
            .collect()
    }

    /// Returns whether a copy contains the application. If the folder around the releases is linked, it is listed as a
    /// copy too, but usually contains none. A site's only copy always counts.
    pub(super) fn has_application_in(&self, copy: &Path) -> bool {
        let has_files = self.record.files.iter().any(|name| copy.join(name).is_file());
        has_files || is_application(copy) || self.copies().len() == 1
    }
}

/// Works out the record that `env setup` would have made.
fn infer_record(links: &[Link]) -> Result<SiteRecord, Error> {
    let link = &links[0];
    let layout = DeploymentLayout::detect(&link.directory)?;
    let framework = Framework::of(&layout.application);

    let reader = SiteReader::for_link(link);
    let sources = DotenvSources::for_framework(framework, &reader, &layout.application);
    let found = find_dotenv_files(&reader, &layout.application, None, &sources)?;
    Ok(SiteRecord {
        environment: link.environment().into(),
        root: layout.root,
        directories: links.iter().map(|link| link.directory.clone()).collect(),
        framework,
        reader: found.reader.map(reader_option_value),
        has_usual_files: sources.files.is_empty(),
        files: found.files,
        real_files: Vec::new(),
        declined: BTreeSet::new(),
        is_importing: false,
        hidden: Vec::new(),
    })
}
