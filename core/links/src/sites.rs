//! Finds the site to which a settings file or a folder belongs, also outside of the linked directories.

use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use crate::deployment::{CURRENT, SHARED, copies, is_same};
use crate::dotenv::is_dotenv;
use crate::frameworks::{TOOLS, Tool, composer};
use crate::nested::{document_roots, is_application, is_document_root};
use crate::resolve::real_path;
use crate::{Link, Links, Place};

/// Returns the files in an application's directory that name its database for a tool.
pub fn site_files(tool: &Tool, application: &Path) -> impl Iterator<Item = PathBuf> {
    let paths =
        document_roots(application).flat_map(|root| tool.site_files.iter().map(move |it| root.join(it)));
    paths.filter(|it| it.is_file())
}

/// Returns those files for all known tools.
fn all_site_files(application: &Path) -> impl Iterator<Item = PathBuf> {
    TOOLS.into_iter().flat_map(|tool| site_files(tool, application))
}

/// Returns whether a folder around a path has a site's own settings, whether or not it is linked.
pub fn is_in_any_site(path: &Path) -> bool {
    without_parent_parts(path).ancestors().any(|folder| {
        let has = |name: &str| folder.join(name).is_file();
        if has(".env") && is_application(folder) {
            true
        } else if has(composer::MANIFEST) {
            all_site_files(folder).next().is_some()
        } else {
            // Only a project has document roots. Otherwise `/var/www` would be the site of its `html`.
            TOOLS.iter().flat_map(|tool| tool.site_files).any(|it| has(it))
        }
    })
}

/// Two sites may share a file through a symbolic link, so the folder through which it is opened decides.
pub fn place_of(file: &Path, links: &Links) -> Option<Rc<Place>> {
    links.covering(file.parent()?)
}

/// Returns whether a file belongs to a site that has the environment of this link.
pub fn is_own(file: &Path, link: &Link, links: &Links) -> bool {
    match place_of(file, links) {
        Some(place) => place.link.has_environment_of(link),
        None => {
            let mut same = links.lines().iter().filter(|it| it.has_environment_of(link));
            link.is_of_everything() || same.any(|it| copy_that_uses(file, it, is_same).is_some())
        }
    }
}

/// Returns the linked site to which a file belongs, unless several environments share it.
pub fn site_of(file: &Path, links: &Links) -> Option<Rc<Place>> {
    place_of(file, links).or_else(|| {
        // A site must not claim the settings of an unlinked neighbour with a symbolic link to them.
        let mut sites = links
            .lines()
            .iter()
            .filter_map(|it| links.covering(&copy_that_uses(file, it, leads_to)?));
        let first = sites.next()?;
        sites
            .all(|it| it.link.has_environment_of(&first.link))
            .then_some(first)
    })
}

fn leads_to(own_file: &Path, file: &Path) -> bool {
    real_path(own_file).is_ok_and(|real| is_same(&real, file))
}

/// A site's own file may lie outside of its link: above a linked document root, or behind a symbolic link that PHP or
/// the tool has resolved, as in a deployment's `shared`.
fn copy_that_uses(file: &Path, link: &Link, is_same: fn(&Path, &Path) -> bool) -> Option<PathBuf> {
    let name = file.file_name()?;
    let folder = file.parent()?.canonicalize().ok()?;
    copies(&link.directory).into_iter().find(|copy| {
        let is_above_root = is_document_root(copy) && copy.parent() == Some(&folder);
        let site_files = (!is_dotenv(file)).then(|| all_site_files(copy));
        let mut own_files = site_files.into_iter().flatten().chain([copy.join(name)]);
        // A copy lies in its deployment's folder, or in `releases` there. But so may another site, as `shop/staging`.
        let mut deployments = copy.ancestors().skip(1).take(2).filter(|it| is_deployment(it));
        is_above_root
            || own_files.any(|it| is_same(&it, file))
            || deployments.any(|it| folder.starts_with(it.join(SHARED)) && is_copy_of(it, copy))
    })
}

fn is_copy_of(deployment: &Path, folder: &Path) -> bool {
    copies(deployment)
        .iter()
        .any(|it| it != deployment && folder.starts_with(it))
}

fn is_deployment(folder: &Path) -> bool {
    folder.join(CURRENT).is_symlink()
}

/// A tool that no link names may already keep its own settings elsewhere, as in `/etc` or at the top of a repository.
/// So it stops only for a file that clearly belongs to another site.
pub fn is_in_other_site(file: &Path, link: &Link, links: &Links) -> bool {
    if site_of(file, links).is_some() {
        return true;
    }
    let holds_site = |folder: &&Path| is_application(folder) || is_deployment(folder);
    let Some(site) = file.ancestors().skip(1).find(holds_site) else {
        return false;
    };
    // A folder around the link is another site only if it serves pages, as production does around its `staging`.
    let serves_pages =
        || file.parent() == Some(site) && document_roots(site).any(|it| it.join("index.php").is_file());
    file.exists() && (!link.directory.starts_with(site) || serves_pages())
}

/// Resolves a path such as `public/../.env` up to its last `..`. A link matches no path that has one.
pub fn without_parent_parts(file: &Path) -> PathBuf {
    let ends_with_parent = |it: &&Path| it.components().next_back() == Some(Component::ParentDir);
    if let Some(start) = file.ancestors().find(ends_with_parent)
        && let (Ok(real), Ok(rest)) = (start.canonicalize(), file.strip_prefix(start))
    {
        return real.join(rest);
    }
    file.into()
}
