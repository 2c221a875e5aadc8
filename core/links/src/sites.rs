//! Finds the site to which a settings file or a folder belongs, also outside of the linked directories.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A *site* is an application with its own database settings, whether or not it is linked. A tool such as
//! wp-cli must not combine one site's variables with another site's files. But a site's own files may lie outside of
//! its link, as in a deployment's `shared`, so the path alone does not answer the question.

use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use crate::deployment::{CURRENT, SHARED, is_same_file, list_copies};
use crate::dotenv::is_dotenv;
use crate::frameworks::{TOOLS, Tool, composer};
use crate::nested::{document_roots, is_application, is_document_root};
use crate::resolve::real_path;
use crate::{Link, LinkedPath, Links};

/// Returns the existing files from which a tool learns an application's database, such as `wp-config.php` for wp-cli.
pub fn site_files(tool: &Tool, application: &Path) -> impl Iterator<Item = PathBuf> {
    let paths =
        document_roots(application).flat_map(|root| tool.site_files.iter().map(move |name| root.join(name)));
    paths.filter(|path| path.is_file())
}

/// Returns the [`site_files`] of all known tools.
fn all_site_files(application: &Path) -> impl Iterator<Item = PathBuf> {
    TOOLS.into_iter().flat_map(|tool| site_files(tool, application))
}

/// Returns whether a folder around a path has a site's own settings, whether or not it is linked.
pub fn is_in_any_site(path: &Path) -> bool {
    resolve_dot_dot(path).ancestors().any(has_site_settings)
}

/// Returns whether a folder is an application with a `.env`, or has a file such as `wp-config.php`.
fn has_site_settings(folder: &Path) -> bool {
    let has_file = |name: &str| folder.join(name).is_file();
    if has_file(".env") && is_application(folder) {
        return true;
    }

    // A Composer project may have the file in a document root, as in `web/wp-config.php`. Any other folder must have it
    // directly, or `/var/www` would count as a site because of `/var/www/html/wp-config.php`.
    if has_file(composer::MANIFEST) {
        return all_site_files(folder).next().is_some();
    }
    TOOLS
        .iter()
        .flat_map(|tool| tool.site_files)
        .any(|name| has_file(name))
}

/// Returns the link that covers a file. Two sites may share a file through a symbolic link, so the folder through which
/// it is opened decides.
pub fn find_link_of_file(file: &Path, links: &Links) -> Option<Rc<LinkedPath>> {
    links.find_covering(file.parent()?)
}

/// Returns whether a file belongs to a site that has the environment of this link.
pub fn belongs_to_link(file: &Path, link: &Link, links: &Links) -> bool {
    if let Some(linked_path) = find_link_of_file(file, links) {
        return linked_path.link.has_same_environment(link);
    }
    if link.covers_all_scripts() {
        return true;
    }

    // No link covers the file, but an application with the same environment may still use it.
    let mut same_environment = links
        .lines()
        .iter()
        .filter(|line| line.has_same_environment(link));
    same_environment.any(|line| find_copy_using_file(file, line, is_same_file).is_some())
}

/// Returns the linked site to which a file belongs, unless several environments share it.
pub fn find_site_of_file(file: &Path, links: &Links) -> Option<Rc<LinkedPath>> {
    if let Some(linked_path) = find_link_of_file(file, links) {
        return Some(linked_path);
    }

    // No link covers the file, so look for the sites that use it. `resolves_to` follows no symbolic link to another
    // user's files, so a site cannot claim an unlinked neighbour's settings by pointing to them.
    let mut sites = links.lines().iter().filter_map(|link| {
        let copy = find_copy_using_file(file, link, resolves_to)?;
        links.find_covering(&copy)
    });
    let first = sites.next()?;
    let is_of_one_environment = sites.all(|site| site.link.has_same_environment(&first.link));
    is_of_one_environment.then_some(first)
}

/// Returns whether a site's `own_file` is `file`, or leads there through symbolic links that the site may have.
fn resolves_to(own_file: &Path, file: &Path) -> bool {
    real_path(own_file).is_ok_and(|real| is_same_file(&real, file))
}

/// Returns a copy (such as a release) of a link's application that uses `file`, although the file lies outside of the
/// link. `matches_file` compares a path in the copy with `file`.
fn find_copy_using_file(file: &Path, link: &Link, matches_file: fn(&Path, &Path) -> bool) -> Option<PathBuf> {
    let name = file.file_name()?;
    let folder = file.parent()?.canonicalize().ok()?;

    list_copies(&link.directory).into_iter().find(|copy| {
        // The link may cover only a document root, with the settings in the folder above it.
        if is_document_root(copy) && copy.parent() == Some(&folder) {
            return true;
        }

        // The copy may have a symbolic link to the file, which PHP or the tool has resolved.
        if !is_dotenv(file) && all_site_files(copy).any(|own_file| matches_file(&own_file, file)) {
            return true;
        }
        if matches_file(&copy.join(name), file) {
            return true;
        }

        // The file may be one like `shop/shared/.env`, for the copy `shop/releases/7`. The copy must really belong to
        // that deployment, because a separate site such as `shop/staging` may lie in the same folder.
        let parent_and_grandparent = copy.ancestors().skip(1).take(2);
        parent_and_grandparent
            .filter(|outer| is_deployment(outer))
            .any(|deployment| folder.starts_with(deployment.join(SHARED)) && is_in_copy_of(deployment, copy))
    })
}

/// Returns whether a folder lies in one of a deployment's copies of its application.
fn is_in_copy_of(deployment: &Path, folder: &Path) -> bool {
    list_copies(deployment)
        .iter()
        .any(|copy| copy != deployment && folder.starts_with(copy))
}

/// Returns whether a folder is the top of a deployment, which has a symbolic link `current` to the live copy.
fn is_deployment(folder: &Path) -> bool {
    folder.join(CURRENT).is_symlink()
}

/// Returns whether a file that is not the link's own clearly belongs to another site.
///
/// A tool that no link names may keep its own settings elsewhere, as in `/etc` or at the top of a repository. Such a
/// file must not stop it.
pub fn is_in_other_site(file: &Path, link: &Link, links: &Links) -> bool {
    if find_site_of_file(file, links).is_some() {
        return true;
    }

    // No linked site has the file, so look for an unlinked one around it.
    let holds_site = |folder: &&Path| is_application(folder) || is_deployment(folder);
    let Some(site) = file.ancestors().skip(1).find(holds_site) else {
        return false;
    };
    if !file.exists() {
        return false;
    }
    if !link.directory.starts_with(site) {
        return true;
    }

    // That site's folder contains the link, as `shop` contains `shop/staging`. It counts as another site only if the
    // file lies directly in it, and it serves pages of its own.
    file.parent() == Some(site) && document_roots(site).any(|root| root.join("index.php").is_file())
}

/// Resolves a path such as `public/../.env` up to its last `..`, because a link matches no path that has one.
pub fn resolve_dot_dot(file: &Path) -> PathBuf {
    let ends_with_parent = |path: &&Path| path.components().next_back() == Some(Component::ParentDir);
    if let Some(start) = file.ancestors().find(ends_with_parent)
        && let (Ok(real), Ok(rest)) = (start.canonicalize(), file.strip_prefix(start))
    {
        return real.join(rest);
    }
    file.into()
}
