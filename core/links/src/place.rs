//! Finds the link that covers a script or a folder, and so the environment whose secrets it may get. A *link* gives the
//! PHP scripts in a directory the variables of an *environment*, an application's set of variables in the store. The
//! host has a file with one link on each line, and the PHP setting `cfgstore.environment` acts as a link of every
//! script.
//!
//! The innermost linked directory wins. Symbolic links make this delicate: a link may name its directory through one,
//! such as a deployment's `current`, and a site's user can point that anywhere. The look-up must not let one site claim
//! the scripts of another in this way.
//!
//! A path is matched in this order:
//!
//! - its real path, against the directories that links name through a symbolic link,
//! - its real path, against the directories as they are written,
//! - the path as it was typed, against the same directories,
//! - a link of `/`, which covers everything.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use cfgstore_client::Error;
use foldhash::fast::RandomState;

use crate::deployment::{CURRENT, before_star};
use crate::resolve::ResolvedPath;
use crate::{Link, SYMLINK, file, nested, path_after_switch};

const MAX_CACHED_SCRIPTS: usize = 1_024;

/// A script or a folder, with the link around it.
#[derive(Debug)]
pub struct LinkedPath {
    /// The innermost link.
    pub link: Link,
    /// The path that was looked up.
    pub path: PathBuf,
    /// The part of that path below the linked directory.
    pub rest: PathBuf,
    /// If the path belongs to another application inside the linked one, that application's folder. The link ends
    /// there.
    pub nested: Option<PathBuf>,
}

impl LinkedPath {
    /// Returns a path under `cfgstore.environment`, whose link covers every path.
    pub(crate) fn from_ini_setting(link: &Link, path: &Path) -> Rc<LinkedPath> {
        Rc::new(LinkedPath {
            link: link.clone(),
            path: path.into(),
            rest: path.into(),
            nested: None,
        })
    }
}

/// The links that one PHP obeys.
#[derive(Default)]
pub struct Links {
    /// The links of the host's file, in its order.
    lines: Vec<Link>,
    /// An index of `lines` by directory, so that a look-up takes no longer with more sites. A directory such as
    /// `/srv/shop/releases/*` is listed under `/srv/shop/releases`.
    by_directory: HashMap<PathBuf, Vec<usize>, RandomState>,
    /// The positions of the lines that have the option [`SYMLINK`].
    symlink_positions: Vec<usize>,
    /// The text from which [`Links::read`] took the lines.
    text: Option<String>,
    /// Why the file cannot be read, if no line is known. Any script might be linked then.
    error: Option<Error>,
    /// `cfgstore.environment`, as the link of every web request.
    ini_setting: Option<Rc<LinkedPath>>,
    /// A cache of the links of the scripts that were requested since the last read, which spares a request all system
    /// calls. `None` means that a script has no link.
    script_cache: RefCell<HashMap<OsString, Option<Rc<LinkedPath>>, RandomState>>,
}

impl Links {
    /// Indexes the lines of a file. Of two lines for one directory, the first counts.
    pub fn new(lines: Vec<Link>) -> Links {
        let mut links = Links::default();
        links.set_lines(lines);
        links
    }

    fn set_lines(&mut self, lines: Vec<Link>) {
        self.by_directory.clear();
        self.symlink_positions.clear();
        for (position, link) in lines.iter().enumerate() {
            self.by_directory
                .entry(before_star(&link.directory))
                .or_default()
                .push(position);
            if link.has_option(SYMLINK) {
                self.symlink_positions.push(position);
            }
        }
        self.lines = lines;
    }

    /// Reads the file again. If that fails, the known lines stay.
    #[cold]
    pub fn read(&mut self, path: &Path) {
        self.script_cache.get_mut().clear();
        match file::read(path) {
            Ok(text) if self.text.as_ref() != Some(&text) => {
                self.set_lines(file::parse(&text));
                self.text = Some(text);
                self.error = None;
            }
            Err(error) if self.lines.is_empty() => {
                self.text = None;
                // The error counts only if this user can see that the file exists. A closed directory hides that, and
                // may well hold only a server's keys and no file of links.
                self.error = path.exists().then_some(error);
            }
            // The text is unchanged, or the read has failed and the known lines stay.
            _ => {}
        }
    }

    /// Applies a value of `cfgstore.environment`, which outranks the lines unless it is empty.
    pub fn set_ini_setting(&mut self, value: &str) {
        self.ini_setting = match value {
            "" => None,
            target => Some(LinkedPath::from_ini_setting(
                &Link::for_all_scripts(target),
                Path::new(""),
            )),
        };
    }

    /// Returns whether `cfgstore.environment` is set.
    #[inline]
    pub fn has_ini_setting(&self) -> bool {
        self.ini_setting.is_some()
    }

    /// Returns whether no script can be linked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.ini_setting.is_none() && self.lines.is_empty() && self.error.is_none()
    }

    /// Returns the links of the file.
    pub fn lines(&self) -> &[Link] {
        &self.lines
    }

    /// Returns why the file cannot be read. That does not matter while `cfgstore.environment` outranks the file.
    pub(crate) fn error(&self) -> Option<&Error> {
        if self.has_ini_setting() {
            None
        } else {
            self.error.as_ref()
        }
    }

    /// Finds the link around a path, even if that link ends at a nested application.
    pub fn find_enclosing(&self, path: &Path) -> Option<Rc<LinkedPath>> {
        match &self.ini_setting {
            Some(ini_setting) => Some(LinkedPath::from_ini_setting(&ini_setting.link, path)),
            None => self.find_in_file(path).map(Rc::new),
        }
    }

    /// Like [`Links::find_enclosing`], but returns `None` for a path in a nested application.
    pub fn find_covering(&self, path: &Path) -> Option<Rc<LinkedPath>> {
        self.find_enclosing(path)
            .filter(|linked_path| linked_path.nested.is_none())
    }

    /// Like [`Links::find_enclosing`], for the script of a web request. It remembers the answer for the next request.
    pub(crate) fn find_for_request(&self, script: Option<&Path>) -> Option<Rc<LinkedPath>> {
        if self.has_ini_setting() {
            return self.ini_setting.clone();
        }

        let script = script?;
        let mut script_cache = self.script_cache.borrow_mut();
        if let Some(cached) = script_cache.get(script.as_os_str()) {
            return cached.clone();
        }

        let linked_path = self.find_enclosing(script);
        if script_cache.len() < MAX_CACHED_SCRIPTS {
            script_cache.insert(script.into(), linked_path.clone());
        }
        linked_path
    }

    /// Looks a path up in the lines of the file.
    fn find_in_file(&self, typed: &Path) -> Option<LinkedPath> {
        // The real path decides first, so that an application's symbolic link cannot claim another linked application.
        let real = typed.canonicalize().unwrap_or_else(|_| typed.into());
        let by_real_path = self.match_real_path(&real);
        let is_by_real_path = by_real_path.is_some();
        let LinkMatch { link, rest } = by_real_path
            .or_else(|| self.match_literally(typed))
            .or_else(|| self.match_root_link(typed))?;

        let depth = rest.iter().count();
        let nested = if link.covers_all_scripts() {
            None
        } else if is_by_real_path {
            nested::find_nested_application(&real, depth)
        } else {
            nested::find_nested_application(typed, depth)
                .or_else(|| nested::find_application_behind_symlink(typed, depth, &real))
        };

        Some(LinkedPath {
            link: link.clone(),
            path: typed.into(),
            rest,
            nested,
        })
    }

    /// Finds the link around a real path. That may be one whose directory leads there through a symbolic link.
    fn match_real_path(&self, real: &Path) -> Option<LinkMatch<'_>> {
        let literal = self.match_literally(real);
        let may_claim = |link: &&Link| {
            literal
                .as_ref()
                .is_none_or(|outer| may_take_precedence(link, outer, real))
        };
        // Finds the best of the links with a symbolic link. `resolve` says where the directory of such a link leads.
        let through_symlink = |resolve: &dyn Fn(&Path) -> Option<PathBuf>| {
            let symlink_positions = self
                .symlink_positions
                .iter()
                .map(|position| &self.lines[*position]);
            let claims = symlink_positions
                .filter(may_claim)
                .filter_map(|link| SymlinkClaim::of(link, &resolve(&link.directory)?, real));
            innermost_valid_claim(claims.collect())
        };

        // First try where each symbolic link leads now. Then try where it could lead after the next deployment, which
        // runs commands in a new release before it points `current` there.
        through_symlink(&|directory| directory.canonicalize().ok())
            .or_else(|| through_symlink(&|directory| path_after_switch(directory, real)))
            .or(literal)
    }

    /// Finds the innermost link whose directory begins the path as it is written. No symbolic link is resolved.
    fn match_literally(&self, path: &Path) -> Option<LinkMatch<'_>> {
        let candidates = path.ancestors().flat_map(|folder| self.positions_at(folder));
        let mut positions = Vec::from_iter(candidates.copied());
        positions.sort_unstable();
        self.innermost_match(&positions, |link| strip_directory(&link.directory, path))
    }

    /// Finds a link of `/`, which also covers the paths that match no directory, such as a relative one.
    fn match_root_link(&self, path: &Path) -> Option<LinkMatch<'_>> {
        self.innermost_match(self.positions_at(Path::new("/")), |link| {
            link.covers_all_scripts().then(|| path.into())
        })
    }

    /// Returns the positions in `lines` of the links with this directory, or with this part above their `*`.
    fn positions_at(&self, directory: &Path) -> &[usize] {
        self.by_directory.get(directory).map_or(&[], Vec::as_slice)
    }

    /// Returns the innermost of the links at `positions`, which is the one with the shortest rest of the path below it.
    /// In a tie, the first wins. `rest_below` returns `None` for a link that does not match.
    fn innermost_match(
        &self,
        positions: &[usize],
        rest_below: impl Fn(&Link) -> Option<PathBuf>,
    ) -> Option<LinkMatch<'_>> {
        let matches = positions
            .iter()
            .map(|position| &self.lines[*position])
            .filter_map(|link| rest_below(link).map(|rest| LinkMatch { link, rest }));
        matches.min_by_key(|found| found.rest.as_os_str().len())
    }
}

/// A link whose directory holds a path.
struct LinkMatch<'a> {
    link: &'a Link,
    /// The part of the path below the link's directory.
    rest: PathBuf,
}

/// A link whose directory holds a path only through a symbolic link. Several links may claim one path in this way.
struct SymlinkClaim<'a> {
    found: LinkMatch<'a>,
    /// The way through the symbolic links, which shows who can change them.
    route: ResolvedPath,
}

impl<'a> SymlinkClaim<'a> {
    /// Returns the claim of a link to the `real` path, unless its symbolic link leads where it must not.
    /// `target` is the real path of the link's directory, or of another copy beside that.
    fn of(link: &'a Link, target: &Path, real: &Path) -> Option<SymlinkClaim<'a>> {
        let rest = strip_directory(target, real)?;

        // Resolve the link's directory again, this time noting who owns each symbolic link. The claim holds if no
        // symbolic link leads to another user's files, and the path still ends at `target`. Otherwise it
        // holds only if `target` is another copy in the link's own deployment.
        let route = match ResolvedPath::resolve(&link.directory) {
            Ok(route) if route.foreign_symlinks().is_empty() && route.real == target => route,
            _ => route_to_deployment(link, target)?,
        };
        Some(SymlinkClaim {
            found: LinkMatch { link, rest },
            route,
        })
    }

    /// Returns whether this site's symbolic link leads into the site of another link. For example, if `/srv/a/current`
    /// and `/srv/b/current` both lead to `/srv/b/releases/1`, the claim of `a` intrudes on that of `b`.
    fn intrudes_on(&self, other: &SymlinkClaim<'_>) -> bool {
        // A link that leaves its own site to get here has no better right to the path.
        if other.route.leaves_site() {
            return false;
        }
        if self.route.leaves_site() {
            return true;
        }

        // Both stay in their sites. If the other site lies inside this one, the path belongs to the other.
        match (
            self.route.last_changeable_folder(),
            other.route.last_changeable_folder(),
        ) {
            (Some(own_folder), Some(other_folder)) => {
                other_folder != own_folder && other_folder.starts_with(own_folder)
            }
            _ => false,
        }
    }
}

/// Resolves the folder that holds a link's `current`, if `copy` lies in that folder. This admits a copy to
/// which `current` does not point yet.
fn route_to_deployment(link: &Link, copy: &Path) -> Option<ResolvedPath> {
    let current = link.directory.ancestors().find(|path| path.ends_with(CURRENT))?;
    let route = ResolvedPath::resolve(current.parent()?).ok()?;
    let is_allowed = route.foreign_symlinks().is_empty() && copy.starts_with(&route.real);
    is_allowed.then_some(route)
}

/// Chooses the innermost of the claims that intrude on no other.
fn innermost_valid_claim(mut claims: Vec<SymlinkClaim<'_>>) -> Option<LinkMatch<'_>> {
    claims.sort_by_key(|claim| claim.found.rest.as_os_str().len());
    let is_valid = |claim: &SymlinkClaim<'_>| !claims.iter().any(|other| claim.intrudes_on(other));
    let position = claims.iter().position(is_valid)?;
    Some(claims.swap_remove(position).found)
}

/// Returns whether a link through a symbolic link may take the `real` path from the `outer` link, which matches
/// literally.
///
/// A deployment such as `shop/staging/current` may lie inside another link. It outranks that one only for the paths in
/// its own folder, so that its symbolic link cannot claim the application around it.
fn may_take_precedence(link: &Link, outer: &LinkMatch<'_>, real: &Path) -> bool {
    // Ruling out the links of other applications first spares their system calls.
    if strip_directory(&outer.link.directory, &link.directory).is_none() {
        return false;
    }

    // The link's own folder is the one that holds its first symbolic link, such as `shop/staging`. It must contain the
    // path, and lie deeper than the outer link's directory.
    let outermost_symlink = link.directory.ancestors().filter(|path| path.is_symlink()).last();
    let own_folder = outermost_symlink.and_then(Path::parent);
    let rest = own_folder.and_then(|folder| strip_directory(folder, real));
    rest.is_some_and(|rest| rest.iter().count() < outer.rest.iter().count())
}

/// Returns the part of a path below a link's directory, in which a `*` matches any name. A path with `..` matches none.
fn strip_directory(directory: &Path, path: &Path) -> Option<PathBuf> {
    let mut rest = path.iter();
    let is_inside = directory.iter().all(|expected| {
        rest.next()
            .is_some_and(|part| part == expected || expected == "*")
    });
    if !is_inside || path.components().any(|part| part == Component::ParentDir) {
        return None;
    }
    Some(rest.as_path().into())
}
