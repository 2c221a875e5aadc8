//! The host's links from directories to environments. `cfgctl` writes them, and the PHP extension obeys them.
//!
//! They are lines of an administrator's file, so PHP needs no store to find that a script has none:
//!
//! ```text
//! /var/www/blog = blog/prod
//! /srv/shop/releases/* = shop/prod keep-config-cache no-restart
//! ```
//!
//! A mistake in a line fails only the scripts of its directory. Unknown options are ignored, for later versions.

mod command;
pub mod mark;
mod nested;
mod switched;

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, Result, cause, container};
use cfgstore_common::text;

pub use command::{Command, is_other_environment, is_test_environment};
pub use nested::{document_roots, is_application};
pub use switched::after_switch;

/// The file, unless `$CFGSTORE_LINKS` names another.
pub const DEFAULT_FILE: &str = "/etc/cfgstore/links";
/// The limit for its size.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// Running processes read it again after this time.
pub const CHECK_EVERY_MS: u64 = 1_000;
/// `off` keeps the link from a command and its children. `on` overrules a guess.
pub const SWITCH: &str = "CFGSTORE_LINK";

/// The environment of the `cfgctl env run` that has turned the switch off. A container's php-fpm may clear its variables,
/// and so still follows a link to that one.
pub const RUN_ENVIRONMENT: &str = "CFGSTORE_RUN_ENVIRONMENT";

/// The option with which Laravel uses its configuration cache.
pub const KEEP_CONFIG_CACHE: &str = "keep-config-cache";
/// The option with which workers keep running after a change.
pub const NO_RESTART: &str = "no-restart";
/// The option with which `exec()` and its relatives do not pass the variables on.
pub const NO_CHILDREN: &str = "no-children";
/// The option for a directory that is named through a symbolic link, which readers must resolve.
pub const SYMLINK: &str = "symlink";

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// An absolute path, in which a part `*` stands for any release.
    pub directory: PathBuf,
    /// The environment's name, and the options after it. `cfgstore.environment` has the same form.
    pub target: String,
}

impl Link {
    /// Returns a link for all scripts, and for code without a file.
    pub fn of_everything(target: &str) -> Link {
        Link {
            directory: "/".into(),
            target: target.into(),
        }
    }

    /// Returns whether it is such a link.
    #[inline]
    pub fn is_of_everything(&self) -> bool {
        self.directory.as_os_str().len() == 1
    }

    /// Returns `None` for a comment.
    pub fn parse(line: &str) -> Option<Link> {
        let (directory, target) = line.rsplit_once('=').unwrap_or((line, ""));
        let link = Link {
            directory: directory.trim().into(),
            target: target.trim().into(),
        };
        link.directory.is_absolute().then_some(link)
    }

    /// Returns what [`Link::parse`] reads.
    pub fn line(&self) -> String {
        format!("{} = {}", self.directory.display(), self.target)
    }

    /// Returns the name of the environment, which may be invalid.
    pub fn environment(&self) -> &str {
        self.target.split_ascii_whitespace().next().unwrap_or_default()
    }

    /// Returns the words after that name.
    pub fn options(&self) -> impl Iterator<Item = &str> {
        self.target.split_ascii_whitespace().skip(1)
    }

    /// Returns whether it has an option.
    pub fn has(&self, option: &str) -> bool {
        self.options().any(|it| it == option)
    }
}

/// Returns the path of the file for this process.
pub fn file() -> PathBuf {
    let named = container::own_variable("CFGSTORE_LINKS").and_then(|it| std::path::absolute(it).ok());
    named
        .or_else(|| container::file(container::LINKS))
        .unwrap_or_else(|| DEFAULT_FILE.into())
}

/// Returns the text of the file. It is empty if that is missing.
pub fn read(file: &Path) -> Result<String> {
    if file.try_exists().is_ok_and(|exists| !exists) {
        return Ok(String::new());
    }
    let read = || {
        let (opened, mut bytes) = (
            File::options()
                .read(true)
                .custom_flags(libc::O_NONBLOCK)
                .open(file)?,
            Vec::new(),
        );
        if opened.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)? > MAX_FILE_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        text::decode(&bytes)
            .map(String::from)
            .map_err(|error| io::Error::other(error.to_string()))
    };
    read().map_err(|error| {
        let message = cause!("cannot read the links in {}: {error}", file.display());
        Error::new(
            ErrorKind::InvalidArgument,
            message.hint("make it a text file with mode 644, in a directory with mode 755"),
        )
    })
}

/// Returns the links in the text of the file.
pub fn parse(text: &str) -> Vec<Link> {
    text.lines().filter_map(Link::parse).collect()
}

/// Returns the link of a script or a folder, and its path below the linked directory.
pub fn find<'a>(links: &'a [Link], script: &Path) -> Option<(&'a Link, PathBuf)> {
    let (link, rest, nested) = around(links, script)?;
    nested.is_none().then_some((link, rest))
}

/// Returns the innermost link around a script, the script's path below its directory, and the folder of a nested
/// application at which the link ends.
///
/// The script's real place decides first, so that an application's symbolic link cannot claim another linked one.
pub fn around<'a>(links: &'a [Link], script: &Path) -> Option<(&'a Link, PathBuf, Option<PathBuf>)> {
    let innermost = |below: &dyn Fn(&Link) -> Option<PathBuf>| {
        let around = links.iter().filter_map(|link| Some((link, below(link)?)));
        around.min_by_key(|(_, rest)| rest.as_os_str().len())
    };
    let real = script.canonicalize().unwrap_or_else(|_| script.into());
    let plain = innermost(&|link| below(&link.directory, &real));
    // A symbolic link that stays in its own folder claims nothing of the application around that folder.
    let stays_inside = |link: &Link, (outer, rest): &(&Link, PathBuf)| {
        // This spares the links of other applications their system calls.
        below(&outer.directory, &link.directory)?;
        let symlink = link.directory.ancestors().filter(|it| it.is_symlink()).last()?;
        below(symlink.parent()?, &real).filter(|it| it.iter().count() < rest.iter().count())
    };
    let may_claim =
        |link: &Link| link.has(SYMLINK) && plain.as_ref().is_none_or(|it| stays_inside(link, it).is_some());
    let resolved = |link: &Link| may_claim(link).then(|| link.directory.canonicalize().ok())?;
    let next = |link: &Link| may_claim(link).then(|| after_switch(&link.directory, &real))?;
    let by_real_place = innermost(&|link| below(&resolved(link)?, &real))
        .or_else(|| innermost(&|link| below(&next(link)?, &real)))
        .or(plain);
    let is_real = by_real_place.is_some();
    let (link, rest) = by_real_place
        .or_else(|| innermost(&|link| below(&link.directory, script)))
        .or_else(|| innermost(&|link| link.is_of_everything().then(|| script.into())))?;
    let depth = rest.iter().count();
    let nested = (!link.is_of_everything()).then(|| match is_real {
        true => nested::application(&real, depth),
        false => nested::application(script, depth).or_else(|| nested::mounted(script, depth, &real)),
    });
    Some((link, rest, nested.flatten()))
}

fn below(directory: &Path, script: &Path) -> Option<PathBuf> {
    let mut rest = script.iter();
    let is_inside = directory
        .iter()
        .all(|part| rest.next().is_some_and(|it| it == part || part == "*"));
    (is_inside && !script.components().any(|it| it == Component::ParentDir)).then(|| rest.as_path().into())
}
