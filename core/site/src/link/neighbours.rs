//! Checks that a new link covers all copies of its application, and no other site.
//!
//! A deployment keeps several copies, such as releases, and switches a symbolic link between them. PHP tells these from
//! the application's neighbours only by the names of their folders. This checks that guess against their dotenv files:
//! a copy has the same secrets and database, and a neighbour has others.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. The *live* copy is the one that the
//! symbolic link points at.

use std::path::{Path, PathBuf};

use cfgstore_import::{ResolvedVariable, Values};
use cfgstore_links::deployment::{
    CURRENT, LiveSymlink, RELEASES, before_star, is_pattern, is_releases_folder, list_copies,
};
use cfgstore_links::resolve::real_path;
use cfgstore_links::{Link, Links, path_after_switch};
use cfgstore_local::environment::ResolvedEnvironment;

use super::finding::{LinkFinding, LinkVerdict, collect_non_empty};
use super::folders::{is_covered_by_link, live_copy};
use super::lines::NewLines;
use crate::access::SiteReader;
use crate::application::{is_named_by_date, load_dotenv_values};

/// The variables that name an application's database.
const DATABASE_VARIABLES: [&str; 4] = ["DATABASE_URL", "DB_DATABASE", "DB_NAME", "DB_URL"];

/// Tells by a folder's dotenv files whether it is a copy of the application.
struct SiteMatcher<'a> {
    site_reader: &'a SiteReader,
    variables: &'a ResolvedEnvironment,
    /// The values in the files of the live copy, which count like the stored ones.
    live: Vec<Values>,
}

impl SiteMatcher<'_> {
    /// Compares a folder's dotenv files with the application's values. Returns `Some(true)` for a copy of the
    /// application, `Some(false)` for another site, and `None` if the files have no secret or database by which to
    /// tell.
    fn is_same_site(&self, folder: &Path) -> Option<bool> {
        let values = load_dotenv_values(self.site_reader, folder, None)?;
        // Returns whether one variable has the same value in the folder, or `None` if it says nothing about the site.
        let compare_variable = |(name, stored): (&String, &String)| {
            let value = values.get(name)?.value();
            let mut live = self
                .live
                .iter()
                .filter_map(|values| values.get(name).map(ResolvedVariable::value));
            let is_same = value == *stored || live.any(|live| live == value);

            // Two applications may well share a database's host. So the other settings of a database count only if they
            // differ.
            let is_of_database = name.starts_with("DB_") || name.starts_with("DATABASE_");
            let identifies_site = self.variables.secrets.contains(name)
                || DATABASE_VARIABLES.contains(&name.as_str())
                || (is_of_database && !is_same);
            (identifies_site && !["", "null"].contains(&value.as_str())).then_some(is_same)
        };
        let matches = self.variables.values.iter().filter_map(compare_variable);
        matches.reduce(|all_links, is_same| all_links && is_same)
    }
}

/// Finds the other sites that one link would cover, and the copies that it would miss.
pub(super) fn check_link_coverage(
    site_reader: &SiteReader,
    link: &Link,
    all_links: &Links,
    variables: &ResolvedEnvironment,
    verdict: &mut LinkVerdict,
) {
    let mut matcher = SiteMatcher {
        site_reader,
        variables,
        live: Vec::new(),
    };

    // Find the symbolic link that deployments switch, such as `current`. The link's directory may go through it, as
    // `shop/current` does, or be its present target, such as `shop/releases/7`. Without such a symbolic link,
    // only a `*` can cover other sites.
    let in_directory = LiveSymlink::of(&link.directory);
    let goes_through_symlink = in_directory.is_some();
    let Some(live_symlink) = in_directory.or_else(|| find_symlink_to(&link.directory)) else {
        return verdict
            .failing
            .extend(find_other_sites_under_pattern(link, all_links, &matcher));
    };
    let Ok(target) = real_path(&live_symlink.application()) else {
        return;
    };

    // Accept two sets of values: those from all files of the live copy, and those from its `.env` alone. Another copy
    // may have only the committed defaults in that file.
    let live = [&target, &target.join(".env")]
        .map(|path| load_dotenv_values(site_reader, path, None).unwrap_or_default());
    matcher.live = live.into();
    // `others` are the folders to which a deployment might switch the symbolic link.
    let applications = live_symlink
        .possible_targets()
        .map(|copy| PathBuf::from_iter(copy.iter().chain(&live_symlink.rest)));
    let others = Vec::from_iter(applications.filter(|folder| *folder != target));
    let others_where = |predicate: &dyn Fn(&Path) -> bool| {
        collect_non_empty(others.iter().filter(|folder| predicate(folder)).cloned())
    };

    // None of those that the link covers may be another site.
    let is_other_site = |folder: &Path| {
        !is_release(link, &target, folder)
            && is_covered_by_link(link, all_links, folder)
            && matcher.is_same_site(folder) == Some(false)
    };
    verdict
        .failing
        .extend(others_where(&is_other_site).map(LinkFinding::CoversForeignCopies));

    // If the link names one copy by its real path, every other copy needs a link too.
    let symlink = live_symlink.symlink.clone();
    if !goes_through_symlink {
        let is_unlinked = |folder: &Path| {
            all_links.find_covering(folder).is_none() && matcher.is_same_site(folder) == Some(true)
        };
        let unlinked =
            others_where(&is_unlinked).map(|folders| LinkFinding::UnlinkedCopies { folders, symlink });
        return verdict.failing.extend(unlinked);
    }

    // This link alone must cover each copy. Suppose that another copy has a link of its own instead: after a
    // deployment has switched to that copy, the present one would have no link.
    let only_this_link = Links::new(vec![link.clone()]);
    let is_missed = |folder: &Path| {
        !is_covered_by_link(link, &only_this_link, folder) && matcher.is_same_site(folder) == Some(true)
    };
    if let Some(folders) = others_where(&is_missed) {
        verdict
            .failing
            .push(LinkFinding::MissedCopies { folders, symlink });
    } else {
        verdict.warnings.extend(check_covers_only_target(link, all_links));
    }
}

/// Warns if a link covers only the present target of its symbolic link. A deployment runs commands in its next copy
/// before it switches to it, and those would have no variables.
pub(crate) fn check_covers_only_target(link: &Link, all_links: &Links) -> Option<LinkFinding> {
    let live_symlink = LiveSymlink::of(&link.directory)?;
    let target = real_path(&live_symlink.application()).ok()?;
    // All is well if the directory is not behind the symbolic link, or if PHP recognises the other copies by their
    // names.
    if !link.directory.starts_with(&live_symlink.symlink)
        || path_after_switch(&link.directory, &target).is_some()
    {
        return None;
    }

    // All is well too if another link has a pattern for all copies.
    let folder_of_copies = real_path(&live_symlink.symlink).ok()?.parent()?.to_owned();
    let pattern = PathBuf::from_iter(folder_of_copies.join("*").iter().chain(&live_symlink.rest));
    if all_links.lines().iter().any(|other| other.directory == pattern) {
        return None;
    }
    Some(LinkFinding::CoversOnlyTarget {
        pattern: (!live_symlink.symlink.starts_with(&folder_of_copies)).then_some(pattern),
        symlink: live_symlink.symlink,
        environment: link.environment().into(),
    })
}

/// Returns whether a folder is named by a date, and lies beside the target of one of the `site_links`.
fn is_dated_release(folder: &Path, site_links: &[&Link]) -> bool {
    let is_beside_target = |link: &&Link| {
        link.directory.is_symlink()
            && real_path(&link.directory).is_ok_and(|target| target.parent() == folder.parent())
    };
    is_named_by_date(folder) && site_links.iter().any(is_beside_target)
}

/// Finds a `current` nearby that points at the directory. `cfgctl env link ENV .` inside `current` names the present
/// copy by its real path, and so does not go through it.
fn find_symlink_to(directory: &Path) -> Option<LiveSymlink> {
    let mut above = directory.ancestors().take(3).map(|folder| folder.join(CURRENT));
    let symlink = above
        .find(|current| current.is_symlink() && real_path(current).is_ok_and(|real| real == directory))?;
    Some(LiveSymlink {
        symlink,
        rest: PathBuf::new(),
    })
}

/// Returns whether a folder is a release, judging by its name. A release is not compared by its values, because an old
/// one may well have old secrets.
fn is_release(link: &Link, live: &Path, folder: &Path) -> bool {
    // A release has a digit in the name that the link's `*` matches, or the live copy lies in `releases`.
    let matched = link.directory.iter().zip(folder).find(|(part, _)| *part == "*");
    let has_number = matched.is_some_and(|(_, name)| name.as_encoded_bytes().iter().any(u8::is_ascii_digit));
    has_number || live.iter().any(|part| part == RELEASES)
}

/// Finds the other sites that a pattern covers. A `*` without a `current` beside it may do that, as `/var/www/*` would.
fn find_other_sites_under_pattern(
    link: &Link,
    all_links: &Links,
    matcher: &SiteMatcher<'_>,
) -> Option<LinkFinding> {
    if !is_pattern(&link.directory) || is_releases_folder(&before_star(&link.directory)) {
        return None;
    }
    let site_links = Vec::from_iter(
        all_links
            .lines()
            .iter()
            .filter(|other| other.has_same_environment(link)),
    );
    let covered = list_copies(&link.directory)
        .into_iter()
        .filter(|copy| is_covered_by_link(link, all_links, copy) && !is_dated_release(copy, &site_links));
    collect_non_empty(covered.filter(|copy| matcher.is_same_site(copy) == Some(false)))
        .map(LinkFinding::PatternCoversForeign)
}

/// Checks that the directories of one command are copies of one application, and so agree with each other. A shell
/// expands an unquoted `/var/www/*` to every site of the host.
pub(super) fn check_directories_are_one_site(
    site_reader: &SiteReader,
    lines: &NewLines,
    variables: &ResolvedEnvironment,
) -> Option<LinkFinding> {
    // The directories must have the same past: either all were linked to one other environment, or none was linked to
    // any other.
    let first = &lines.new[0];
    let earlier_environment = |link| {
        let earlier = lines
            .replaced_link(link)
            .filter(|earlier| !earlier.has_same_environment(first));
        earlier.map(Link::environment)
    };
    if lines
        .new
        .iter()
        .any(|link| earlier_environment(link) != earlier_environment(first))
    {
        return Some(LinkFinding::DifferentSites { other: None });
    }

    let mut matcher = SiteMatcher {
        site_reader,
        variables,
        live: Vec::new(),
    };
    let site_links = Vec::from_iter(&lines.new);
    let mut applications = Vec::from_iter(lines.new.iter().filter_map(|link| live_copy(&link.directory)));
    applications.retain(|folder| !is_dated_release(folder, &site_links));
    // Take the application that is most like the stored values as the reference, whose own values are then accepted
    // too. `Some(true)` sorts above `Some(false)`, and that above `None`.
    let reference_copy = applications
        .iter()
        .max_by_key(|folder| matcher.is_same_site(folder));
    matcher
        .live
        .extend(reference_copy.and_then(|folder| load_dotenv_values(site_reader, folder, None)));

    let other = applications
        .iter()
        .find(|folder| matcher.is_same_site(folder) == Some(false))?;
    Some(LinkFinding::DifferentSites {
        other: Some(other.clone()),
    })
}
