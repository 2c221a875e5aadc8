//! Finds an application inside a linked one, such as `shop/staging`, which must not get the outer one's database.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. It does not cover a subfolder that has its own `.env` and its own code. But some such folders are the
//! linked application itself, and must stay covered: its releases, the target of its `current`, and on shared hosting
//! the folder that `public_html/index.php` loads.
//!
//! Below, `inner` is the folder that may be a nested application, and `outer` is a folder above it, up to the linked
//! directory.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::deployment::{CURRENT, RELEASES, SHARED};
use crate::frameworks::composer::{self, VENDOR};
use crate::frameworks::{laravel, symfony};
use crate::path_after_switch;
use crate::resolve::real_path;

/// Only so much of an `index.php` is searched for the name of a folder.
const MAX_PAGE_BYTES: u64 = 16 << 10;
/// Each of these files shows that a folder is the root of an application.
const APPLICATION_ROOT_FILES: [&str; 4] = [
    composer::MANIFEST,
    laravel::CONSOLE,
    symfony::CONSOLE,
    "public/index.php",
];
/// The usual names of the folder that a web server serves.
const DOCUMENT_ROOTS: [&str; 10] = [
    "public",
    "web",
    "webroot",
    "pub",
    "public_html",
    "htdocs",
    "httpdocs",
    "html",
    "docroot",
    "www",
];

/// Returns the folders from which a web server may serve an application, beginning with its own directory.
pub fn document_roots(application: &Path) -> impl Iterator<Item = PathBuf> {
    [""].into_iter()
        .chain(DOCUMENT_ROOTS)
        .map(|name| application.join(name))
}

/// Returns whether a folder has one of the usual names of a document root.
pub fn is_document_root(folder: &Path) -> bool {
    DOCUMENT_ROOTS.iter().any(|name| folder.ends_with(name))
}

fn has_root_file(folder: &Path) -> bool {
    APPLICATION_ROOT_FILES
        .iter()
        .any(|name| folder.join(name).is_file())
}

/// Returns the real paths of the files that make a folder an application.
fn application_files(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let index_pages = document_roots(folder).map(|root| root.join("index.php"));
    let root_files = APPLICATION_ROOT_FILES.into_iter().map(|name| folder.join(name));
    root_files
        .chain(index_pages)
        .filter(|file| file.is_file())
        .flat_map(|file| file.canonicalize())
}

/// Returns the real path of a folder's `.env`, if it has one.
fn real_dotenv(folder: &Path) -> Option<PathBuf> {
    folder.join(".env").canonicalize().ok()
}

/// Returns whether a folder is the root of a PHP application, and not just the document root of its parent. For
/// example, `shop/public/index.php` does not make `shop/public` an application if `shop` has a `composer.json`.
pub fn is_application(folder: &Path) -> bool {
    if is_document_root(folder) && folder.parent().is_some_and(has_root_file) {
        has_root_file(folder)
    } else {
        application_files(folder).next().is_some()
    }
}

/// Returns whether `outer` is no application of its own, but only holds the document root of `inner`.
///
/// That is the usual layout on shared hosting:
///
/// ```text
/// outer/public_html/index.php    requires '../shop/vendor/autoload.php'
/// outer/shop/.env                `inner` is `outer/shop`
/// ```
fn is_only_document_root(outer: &Path, inner: &Path) -> bool {
    // Find the folder name that `index.php` would mention. That is the name of `inner`, except in a deployment: for
    // `shop/releases/7`, it is `shop`.
    let deploys_inner =
        |folder: &&Path| inner.starts_with(folder.join(RELEASES)) || folder.join(CURRENT).is_symlink();
    let parent_and_grandparent = inner.ancestors().skip(1).take(2);
    let deployment = parent_and_grandparent
        .take_while(|folder| *folder != outer)
        .find(deploys_inner);
    let named_folder = deployment.unwrap_or(inner);
    let folder_name = named_folder.file_name().unwrap_or_default().to_string_lossy();

    // With a `.env` or code of its own, `outer` is an application.
    if real_dotenv(outer).is_some() || has_root_file(outer) || outer.join("index.php").is_file() {
        return false;
    }

    let mut index_pages = document_roots(outer).flat_map(|root| real_path(&root.join("index.php")));
    index_pages.any(|page| page.is_file() && page_mentions_folder(&page, &folder_name))
}

/// Returns whether the start of a PHP file has a path with this folder in it, as in `'/../shop/vendor/autoload.php'`.
fn page_mentions_folder(page: &Path, folder_name: &str) -> bool {
    // The site may have replaced the page with a pipe.
    let opened = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_NOFOLLOW)
        .open(page);
    let mut start = Vec::new();
    let read = opened.and_then(|file| file.take(MAX_PAGE_BYTES).read_to_end(&mut start));
    if read.is_err() {
        return false;
    }

    // A folder's name follows a slash, and ends at the next slash or quote.
    let code = String::from_utf8_lossy(&start);
    let mut after_slashes = code.split('/').skip(1);
    after_slashes.any(|text| text.split(['\'', '"']).next() == Some(folder_name))
}

/// Returns whether `outer` holds or deploys another application than `inner`.
fn has_other_application(outer: &Path, inner: &Path) -> bool {
    let real_inner = inner.canonicalize().unwrap_or_else(|_| inner.into());
    let current = outer.join(CURRENT);

    // A release of `outer` is the same application. So is a folder to which `outer/current` may be pointed, such as
    // `green` beside `blue`.
    if inner.parent() == Some(&outer.join(RELEASES)) {
        return false;
    }
    if path_after_switch(&current, &real_inner).is_some_and(|copy| copy == real_inner) {
        return false;
    }

    // Another application has code that lies outside of `inner`.
    let outer_copies = [outer, current.as_path()];
    let has_own_code = outer_copies
        .into_iter()
        .filter(|copy| !is_only_document_root(copy, inner))
        .flat_map(application_files)
        .any(|file| !file.starts_with(&real_inner));
    if !has_own_code {
        return false;
    }

    // A folder with the very same `.env`, such as the target of `current`, is the same application too.
    outer_copies
        .iter()
        .all(|copy| real_dotenv(copy) != real_dotenv(inner))
}

/// Returns the folder of the nested application around `path`, if there is one. `path` is `depth` levels below the
/// linked directory.
pub fn find_nested_application(path: &Path, depth: usize) -> Option<PathBuf> {
    // Try each folder between the path and the linked directory, from the innermost on.
    for (levels_up, inner) in path.ancestors().take(depth).enumerate() {
        let inner_depth = depth - levels_up;
        // A package in `vendor` may have a `.env` too, but is no application.
        let is_in_package = || {
            let mut folders_in_link = inner.ancestors().take(inner_depth);
            folders_in_link.any(|folder| folder.ends_with(VENDOR))
        };
        if !inner.join(".env").is_file() || is_in_package() || !is_application(inner) {
            continue;
        }

        let mut outer_folders = inner.ancestors().skip(1).take(inner_depth);
        if outer_folders.any(|outer| has_other_application(outer, inner)) {
            return Some(inner.into());
        }
    }
    None
}

/// Returns the folder of another application into which a symbolic link leads, as `public/blog -> /srv/blog/public`
/// does.
///
/// The `typed` path is `depth` levels below the linked directory, and resolves to `real`.
pub fn find_application_behind_symlink(typed: &Path, depth: usize, real: &Path) -> Option<PathBuf> {
    let inner = real
        .ancestors()
        .find(|folder| folder.join(".env").is_file() && is_application(folder))?;

    // A deployment's `shared` and the folders above the link are no other application.
    if inner.ends_with(SHARED) {
        return None;
    }
    let linked_directory = typed.ancestors().nth(depth)?.canonicalize().ok()?;
    if linked_directory.starts_with(inner) {
        return None;
    }

    // Neither is a package, or a folder with the linked application's own `.env`.
    let outer_folders = || typed.ancestors().take(depth + 1);
    if outer_folders().any(|outer| outer.ends_with(VENDOR) || real_dotenv(outer) == real_dotenv(inner)) {
        return None;
    }

    let is_other = outer_folders().any(|outer| has_other_application(outer, inner));
    is_other.then(|| inner.into())
}
