//! Finds the link around a path.

use std::cell::RefCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use cfgstore_client::Error;
use foldhash::fast::RandomState;

use crate::deployment::{CURRENT, fixed_part};
use crate::resolve::Route;
use crate::{Link, SYMLINK, after_switch, file, nested};

const MAX_REMEMBERED_SCRIPTS: usize = 1_024;

/// A script or a folder, with the link around it.
#[derive(Debug)]
pub struct Place {
    /// The innermost link.
    pub link: Link,
    /// The path that was looked up.
    pub path: PathBuf,
    /// Its part below the linked directory.
    pub rest: PathBuf,
    /// The folder of the path's own application, if the link ends there.
    pub nested: Option<PathBuf>,
}

impl Place {
    pub(crate) fn under_setting(link: &Link, path: &Path) -> Rc<Place> {
        Rc::new(Place {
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
    lines: Vec<Link>,
    /// The positions of the lines by their directory, up to a `*`. A look-up then takes no longer with more sites.
    by_directory: HashMap<PathBuf, Vec<usize>, RandomState>,
    /// The positions of those that have [`SYMLINK`].
    symlinked: Vec<usize>,
    /// The text from which [`Links::read`] took the lines.
    text: Option<String>,
    /// Why the file cannot be read, if no line is known. Any script might be linked then.
    error: Option<Error>,
    /// `cfgstore.environment`, as the place of every web request.
    setting: Option<Rc<Place>>,
    /// The places of the scripts that were requested since the last read. They spare a request all system calls.
    requested: RefCell<HashMap<OsString, Option<Rc<Place>>, RandomState>>,
}

impl Links {
    /// Of two lines for one directory, the first counts.
    pub fn new(lines: Vec<Link>) -> Links {
        let mut links = Links::default();
        links.set_lines(lines);
        links
    }

    fn set_lines(&mut self, lines: Vec<Link>) {
        self.by_directory.clear();
        self.symlinked.clear();
        for (position, link) in lines.iter().enumerate() {
            self.by_directory
                .entry(fixed_part(&link.directory))
                .or_default()
                .push(position);
            if link.has(SYMLINK) {
                self.symlinked.push(position);
            }
        }
        self.lines = lines;
    }

    /// Reads the file again. If that fails, the known lines stay.
    #[cold]
    pub fn read(&mut self, path: &Path) {
        self.requested.get_mut().clear();
        match file::read(path) {
            Ok(text) if self.text.as_ref() != Some(&text) => {
                self.set_lines(file::parse(&text));
                self.text = Some(text);
                self.error = None;
            }
            Err(error) if self.lines.is_empty() => {
                self.text = None;
                // A closed directory is no error, because it may hold only the keys of a member.
                self.error = path.exists().then_some(error);
            }
            _ => {}
        }
    }

    /// Applies a value of `cfgstore.environment`, which outranks the lines unless it is empty.
    pub fn set_setting(&mut self, value: &str) {
        self.setting = match value {
            "" => None,
            target => Some(Place::under_setting(&Link::of_everything(target), Path::new(""))),
        };
    }

    /// Returns whether `cfgstore.environment` is set.
    #[inline]
    pub fn has_setting(&self) -> bool {
        self.setting.is_some()
    }

    /// Returns whether no script can be linked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.setting.is_none() && self.lines.is_empty() && self.error.is_none()
    }

    /// Returns the links of the file.
    pub fn lines(&self) -> &[Link] {
        &self.lines
    }

    pub(crate) fn error(&self) -> Option<&Error> {
        if self.has_setting() {
            None
        } else {
            self.error.as_ref()
        }
    }

    /// Returns the place of a path, even if its link ends at a nested application.
    pub fn around(&self, path: &Path) -> Option<Rc<Place>> {
        match &self.setting {
            Some(setting) => Some(Place::under_setting(&setting.link, path)),
            None => self.line_around(path).map(Rc::new),
        }
    }

    /// Returns the place of a path that a link covers.
    pub fn covering(&self, path: &Path) -> Option<Rc<Place>> {
        self.around(path).filter(|it| it.nested.is_none())
    }

    /// Like [`Links::around`], from memory.
    pub(crate) fn around_request(&self, script: Option<&Path>) -> Option<Rc<Place>> {
        if self.has_setting() {
            return self.setting.clone();
        }
        let script = script?;
        let mut requested = self.requested.borrow_mut();
        if let Some(known) = requested.get(script.as_os_str()) {
            return known.clone();
        }
        let place = self.around(script);
        if requested.len() < MAX_REMEMBERED_SCRIPTS {
            requested.insert(script.into(), place.clone());
        }
        place
    }

    /// The real path decides first, so that an application's symbolic link cannot claim another linked application.
    fn line_around(&self, typed: &Path) -> Option<Place> {
        let real = typed.canonicalize().unwrap_or_else(|_| typed.into());
        let by_real_path = self.around_real(&real);
        let is_real = by_real_path.is_some();
        let Match { link, rest } = by_real_path
            .or_else(|| self.innermost_around(typed))
            .or_else(|| {
                self.innermost(self.positions_at(Path::new("/")), |link| {
                    link.is_of_everything().then(|| typed.into())
                })
            })?;
        let depth = rest.iter().count();
        let nested = if link.is_of_everything() {
            None
        } else if is_real {
            nested::application(&real, depth)
        } else {
            nested::application(typed, depth).or_else(|| nested::mounted(typed, depth, &real))
        };
        Some(Place {
            link: link.clone(),
            path: typed.into(),
            rest,
            nested,
        })
    }

    fn around_real(&self, real: &Path) -> Option<Match<'_>> {
        let plain = self.innermost_around(real);
        let through_symlink = |resolve: &dyn Fn(&Path) -> Option<PathBuf>| {
            let symlinked = self.symlinked.iter().map(|position| &self.lines[*position]);
            let claims = symlinked
                .filter(|link| plain.as_ref().is_none_or(|outer| is_inner(link, outer, real)))
                .filter_map(|link| Claim::of(link, &resolve(&link.directory)?, real));
            strongest(claims.collect())
        };
        through_symlink(&|directory| directory.canonicalize().ok())
            .or_else(|| through_symlink(&|directory| after_switch(directory, real)))
            .or(plain)
    }

    fn positions_at(&self, directory: &Path) -> &[usize] {
        self.by_directory.get(directory).map_or(&[], Vec::as_slice)
    }

    fn innermost_around(&self, path: &Path) -> Option<Match<'_>> {
        let mut positions = Vec::from_iter(path.ancestors().flat_map(|it| self.positions_at(it)).copied());
        positions.sort_unstable();
        self.innermost(&positions, |link| below(&link.directory, path))
    }

    fn innermost(
        &self,
        positions: &[usize],
        rest_below: impl Fn(&Link) -> Option<PathBuf>,
    ) -> Option<Match<'_>> {
        let matches = positions
            .iter()
            .map(|it| &self.lines[*it])
            .filter_map(|link| rest_below(link).map(|rest| Match { link, rest }));
        matches.min_by_key(|it| it.rest.as_os_str().len())
    }
}

struct Match<'a> {
    link: &'a Link,
    rest: PathBuf,
}

/// A match through a symbolic link.
struct Claim<'a> {
    found: Match<'a>,
    route: Route,
}

impl<'a> Claim<'a> {
    /// `target` is the real path of the link's directory, or of another copy beside that.
    fn of(link: &'a Link, target: &Path, real: &Path) -> Option<Claim<'a>> {
        let rest = below(target, real)?;

        // The site may have changed its symbolic link since `target` was found.
        let route = Route::to(&link.directory).ok();
        let is_allowed = |route: &Route| route.exits().is_empty() && route.real == target;
        let is_next_copy = || {
            let top = link
                .directory
                .ancestors()
                .find(|part| part.ends_with(CURRENT))?
                .parent()?;
            Route::to(top)
                .ok()
                .filter(|route| route.exits().is_empty() && target.starts_with(&route.real))
        };
        let route = route.filter(is_allowed).or_else(is_next_copy)?;
        Some(Claim {
            found: Match { link, rest },
            route,
        })
    }

    /// Returns whether this site's symbolic link leads into the site of another link.
    fn intrudes_on(&self, other: &Claim<'_>) -> bool {
        if other.route.leaves_site() {
            return false;
        }
        let folders = (self.route.last_changeable_folder()).zip(other.route.last_changeable_folder());
        self.route.leaves_site() || folders.is_some_and(|(own, inner)| inner != own && inner.starts_with(own))
    }
}

fn strongest(mut claims: Vec<Claim<'_>>) -> Option<Match<'_>> {
    claims.sort_by_key(|claim| claim.found.rest.as_os_str().len());
    let is_fair = |claim: &Claim<'_>| !claims.iter().any(|other| claim.intrudes_on(other));
    let position = claims.iter().position(is_fair)?;
    Some(claims.swap_remove(position).found)
}

/// A deployment such as `shop/staging/current` may lie inside another link. It outranks that one only for the paths in
/// its own folder, so that its symbolic link cannot claim the application around it.
fn is_inner(link: &Link, outer: &Match<'_>, real: &Path) -> bool {
    // This spares the links of other applications their system calls.
    if below(&outer.link.directory, &link.directory).is_none() {
        return false;
    }
    let symlink = link.directory.ancestors().filter(|it| it.is_symlink()).last();
    let rest = symlink.and_then(|it| below(it.parent()?, real));
    rest.is_some_and(|it| it.iter().count() < outer.rest.iter().count())
}

/// Returns the part of a path below a link's directory.
fn below(directory: &Path, path: &Path) -> Option<PathBuf> {
    let mut rest = path.iter();
    let is_inside = directory
        .iter()
        .all(|part| rest.next().is_some_and(|it| it == part || part == "*"));
    (is_inside && !path.components().any(|it| it == Component::ParentDir)).then(|| rest.as_path().into())
}
