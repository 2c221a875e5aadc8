//! Finds an application inside a linked one, such as `shop/staging`, which must not get the outer one's database.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::after_switch;
use crate::deployment::{CURRENT, RELEASES, SHARED};
use crate::frameworks::composer::{self, VENDOR};
use crate::frameworks::{laravel, symfony};
use crate::resolve::real_path;

const MAX_PAGE_BYTES: u64 = 16 << 10;
const ROOT_FILES: [&str; 4] = [
    composer::MANIFEST,
    laravel::CONSOLE,
    symfony::CONSOLE,
    "public/index.php",
];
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

/// Returns the folders from which a web server may serve an application.
pub fn document_roots(application: &Path) -> impl Iterator<Item = PathBuf> {
    [""].into_iter()
        .chain(DOCUMENT_ROOTS)
        .map(|it| application.join(it))
}

/// Returns whether a folder has the name of one.
pub fn is_document_root(folder: &Path) -> bool {
    DOCUMENT_ROOTS.iter().any(|it| folder.ends_with(it))
}

fn has_root_file(folder: &Path) -> bool {
    ROOT_FILES.iter().any(|it| folder.join(it).is_file())
}

/// Returns the real paths of the files that make a folder an application.
fn code(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let pages = document_roots(folder).map(|it| it.join("index.php"));
    let files = ROOT_FILES.into_iter().map(|it| folder.join(it)).chain(pages);
    files.filter(|it| it.is_file()).flat_map(|it| it.canonicalize())
}

fn dotenv(folder: &Path) -> Option<PathBuf> {
    folder.join(".env").canonicalize().ok()
}

/// Returns whether a folder is the root of a PHP application, and not just the document root of its parent.
pub fn is_application(folder: &Path) -> bool {
    if is_document_root(folder) && folder.parent().is_some_and(has_root_file) {
        has_root_file(folder)
    } else {
        code(folder).next().is_some()
    }
}

/// Shared hosting puts an application's `public_html` beside its folder, which `index.php` then has in a path.
fn is_only_document_root(outer: &Path, inner: &Path) -> bool {
    let deploys = |it: &&Path| inner.starts_with(it.join(RELEASES)) || it.join(CURRENT).is_symlink();
    let deployment = inner
        .ancestors()
        .skip(1)
        .take(2)
        .take_while(|it| *it != outer)
        .find(deploys);
    let name = deployment
        .unwrap_or(inner)
        .file_name()
        .unwrap_or_default()
        .to_string_lossy();
    let loads_inner = |page: PathBuf| {
        let mut start = Vec::new();
        // The site may have replaced the page with a pipe.
        let opened = File::options()
            .read(true)
            .custom_flags(libc::O_NONBLOCK | libc::O_NOFOLLOW)
            .open(page);
        opened
            .and_then(|it| it.take(MAX_PAGE_BYTES).read_to_end(&mut start))
            .is_ok()
            && String::from_utf8_lossy(&start)
                .split('/')
                .skip(1)
                .any(|it| it.split(['\'', '"']).next() == Some(&name))
    };
    dotenv(outer).is_none()
        && !has_root_file(outer)
        && !outer.join("index.php").is_file()
        && (document_roots(outer).flat_map(|root| real_path(&root.join("index.php"))))
            .filter(|page| page.is_file())
            .any(loads_inner)
}

/// Returns whether `outer` holds or deploys another application than `inner`. Its releases are the same one, and so
/// is a folder with the very same `.env`, such as the target of its `current`.
fn is_other(outer: &Path, inner: &Path) -> bool {
    let real = inner.canonicalize().unwrap_or_else(|_| inner.into());
    let copies = [outer.to_owned(), outer.join(CURRENT)];
    inner.parent() != Some(&outer.join(RELEASES))
        && after_switch(&copies[1], &real).is_none_or(|it| it != real)
        && copies
            .iter()
            .filter(|it| !is_only_document_root(it, inner))
            .flat_map(|it| code(it))
            .any(|it| !it.starts_with(&real))
        && copies.iter().all(|it| dotenv(it) != dotenv(inner))
}

/// Returns the folder of such an application around `path`, which is `depth` levels below the linked directory.
pub fn application(path: &Path, depth: usize) -> Option<PathBuf> {
    let is_nested = |&(level, inner): &(usize, &Path)| {
        let mut outer = inner.ancestors().skip(1).take(depth - level);
        inner.join(".env").is_file()
            && !inner
                .ancestors()
                .take(depth - level)
                .any(|it| it.ends_with(VENDOR))
            && is_application(inner)
            && outer.any(|it| is_other(it, inner))
    };
    let found = path.ancestors().take(depth).enumerate().find(is_nested);
    found.map(|(_, folder)| folder.into())
}

/// Returns the folder of another application into which a symbolic link leads, as `public/blog -> /srv/blog/public` does.
/// Packages, a deployment's `shared` and the folders above the link are none.
pub fn mounted(typed: &Path, depth: usize, real: &Path) -> Option<PathBuf> {
    let inner = real
        .ancestors()
        .find(|it| it.join(".env").is_file() && is_application(it))?;
    let mut outer = typed.ancestors().take(depth + 1);
    let is_shared = inner.ends_with(SHARED)
        || typed
            .ancestors()
            .nth(depth)?
            .canonicalize()
            .ok()?
            .starts_with(inner)
        || outer
            .clone()
            .any(|it| it.ends_with(VENDOR) || dotenv(it) == dotenv(inner));
    (!is_shared && outer.any(|it| is_other(it, inner))).then(|| inner.into())
}
