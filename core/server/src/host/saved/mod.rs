//! Keeps a [saved copy](cfgstore_link_fallback) of each linked environment for the readers of each mirror.
//!
//! The mirror thread describes the mirrors once a second, and after each change of the rights. Another thread makes the
//! [`disk`] agree, so that no publish waits for a sync. It also keeps what a restore has [`displaced`].

mod disk;
mod displaced;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::Keyring;
use cfgstore_common::IgnorePoison;
use cfgstore_link_fallback::{Folder, Readers, SavedCopy, SealedOverrides, digest};
use cfgstore_links::file;
use cfgstore_proto::cfgstore::v1::{HostOverride, Restore};

use super::layout::Layout;
use super::mirror_writer::MirrorWriter;
use disk::Saver;
pub(crate) use displaced::last_restore;

const PRIVATE: Readers = Readers::Mode(0o700);

/// These bound a host's report.
const MAX_REPORTED_OVERRIDES: usize = 8;
const MAX_REPORTED_NAME_BYTES: usize = 256;

/// What all mirrors show.
#[derive(Clone)]
struct Picture {
    /// A mirror that cannot be opened has `None`.
    mirrors: BTreeMap<Folder, Option<Shown>>,
    /// Whether the data is known to be up to date.
    is_current: bool,
    is_of_container: bool,
    authority: Authority,
    restore: Option<Restore>,
}

impl Picture {
    fn can_replace(&self, name: &Name) -> bool {
        let mut contents = self
            .mirrors
            .values()
            .flatten()
            .flat_map(|it| it.environments.get(name));
        self.is_current && contents.any(|it| matches!(it, Content::Present(copy) if copy.is_usable()))
    }

    /// Returns whether a file has values from before the restore. They reach their own file before they leave the copy.
    fn may_have_displaced(&self, name: &Name) -> bool {
        let Some(restore) = &self.restore else {
            return false;
        };
        self.mirrors.keys().any(|folder| {
            let copy = folder.read(name).ok().flatten();
            copy.is_some_and(|copy| copy.cluster_id != restore.cluster_id)
                || matches!(folder.read_displaced(name), Ok(Some(_)))
        })
    }
}

#[derive(Clone)]
struct Shown {
    readers: Readers,
    cluster_id: u64,
    revision: i64,
    /// It has every linked environment.
    environments: BTreeMap<Name, Content>,
}

#[derive(Clone)]
enum Content {
    Unknown,
    Denied,
    /// The mirror is not up to date, but its readers have no keys.
    Keyless,
    Locked,
    Missing,
    Present(Arc<SavedCopy>),
}

/// Where the rights and keys in the mirrors come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Authority {
    /// An agent's own files, which may be incomplete, and so change no copy.
    Files,
    /// A member's state, which may be older than a copy after a power cut.
    OwnState,
    /// The response of a member to an agent, which is newer than any copy.
    Members,
    /// Such a response that gives the host nothing, as after its removal.
    Refusal,
}

pub(crate) struct SavedCopies {
    layout: Arc<Layout>,
    pub authority: Authority,
    /// That of the store from which the rights and keys come. The mirrors may still show an earlier one.
    pub restore: Option<Restore>,
    linked: BTreeSet<Name>,
    /// The copies from before this start that no link names. A pool may have one from `cfgstore.environment`, which
    /// shows only with a request. So each stays until the store could replace it.
    unclaimed: BTreeSet<Name>,
    last: Option<Picture>,
    saver: Saver,
}

impl SavedCopies {
    pub fn new(layout: &Arc<Layout>) -> SavedCopies {
        let found = Folder::all_owners(&layout.paths);
        SavedCopies {
            linked: found.clone(),
            unclaimed: found,
            saver: Saver::new(layout),
            layout: layout.clone(),
            authority: Authority::Files,
            restore: None,
            last: None,
        }
    }

    pub fn follow<'a>(
        &mut self,
        mirrors: impl Iterator<Item = (Folder, Option<&'a MirrorWriter>)>,
        is_current: bool,
    ) {
        let had_links = !self.linked.is_empty();
        // An unreadable file unlinks nothing.
        if let Ok(text) = file::read(&self.layout.links_file) {
            self.linked = file::parse(&text)
                .iter()
                .filter_map(|it| it.environment().parse().ok())
                .collect();
            self.unclaimed.retain(|it| !self.linked.contains(it));
        }
        self.linked.extend(self.unclaimed.iter().cloned());
        self.linked.extend(
            self.layout
                .usage
                .of_settings
                .lock()
                .ignore_poison()
                .iter()
                .cloned(),
        );
        if !had_links && self.linked.is_empty() && self.last.is_none() {
            return;
        }
        let show = |(folder, writer): (Folder, Option<&MirrorWriter>)| {
            let shown = writer.map(|it| self.show(&folder, it));
            (folder, shown)
        };
        let picture = Picture {
            mirrors: mirrors.map(show).collect(),
            is_current,
            is_of_container: self.layout.group.admits_all_users,
            authority: self.authority,
            restore: self.restore.clone(),
        };
        self.unclaimed
            .retain(|name| !picture.can_replace(name) || picture.may_have_displaced(name));
        self.saver.send(self.last.insert(picture).clone());
    }

    fn show(&self, folder: &Folder, writer: &MirrorWriter) -> Shown {
        let last = self.last.as_ref().and_then(|it| it.mirrors.get(folder)?.as_ref());
        let content = |name: &Name| {
            let known = last.and_then(|it| it.environments.get(name));
            (
                name.clone(),
                self.content(writer, name, known).unwrap_or(Content::Unknown),
            )
        };
        let readers = if self.layout.group.admits_all_users {
            PRIVATE
        } else {
            writer.readers()
        };
        Shown {
            readers,
            cluster_id: writer.current().map_or(0, |it| it.cluster_id()),
            revision: writer.current().map_or(0, |it| it.revision()),
            environments: self.linked.iter().map(content).collect(),
        }
    }

    fn content(&self, writer: &MirrorWriter, name: &Name, known: Option<&Content>) -> Option<Content> {
        let folder = name.folder().into_bytes();
        if self.authority == Authority::Files {
            return None;
        } else if !writer.may_show(&folder)? {
            return Some(Content::Denied);
        } else if writer.locked.iter().any(|it| it == name.as_str()) {
            return Some(Content::Locked);
        }
        let keys = writer.keys_of(name.as_str())?;
        let Some(snapshot) = writer
            .current()
            .filter(|it| !it.is_restored() && !writer.is_failing() && it.covers_prefix(&folder))
        else {
            return keys.is_empty().then_some(Content::Keyless);
        };
        if let Some(Content::Present(copy)) = known
            && (copy.cluster_id, copy.digest, &*copy.keys)
                == (snapshot.cluster_id(), digest(snapshot, &folder).ok()?, keys)
        {
            return known.cloned();
        }
        let copy = SavedCopy::of(snapshot, name, keys.to_owned()).ok()?;
        Some(copy.map_or(Content::Missing, |it| Content::Present(it.into())))
    }

    /// Looks for overrides, which `cfgctl` writes without the server.
    pub fn report_overrides(&self, main: &MirrorWriter) {
        let paths = &self.layout.paths;
        let describe = |environment: Name| {
            let keyring = main.keys_of(environment.as_str()).and_then(Keyring::from_line);
            let opened = SealedOverrides::read(paths, &environment)
                .and_then(|it| it.open(&environment, keyring.as_ref()));
            let names = Vec::from_iter(opened.unwrap_or_default().into_keys());
            let fits = names.iter().map(|it| it.len() + 2).sum::<usize>() <= MAX_REPORTED_NAME_BYTES;
            HostOverride {
                environment: environment.to_string(),
                names: if fits { names } else { Vec::new() },
            }
        };
        let found = Vec::from_iter(
            SealedOverrides::environments(paths)
                .into_iter()
                .take(MAX_REPORTED_OVERRIDES)
                .map(describe),
        );
        let mut known = self.layout.overrides.lock().ignore_poison();
        if *known != found {
            *known = found;
            self.layout.news.send_replace(());
        }
    }

    /// Waits for the last write.
    pub fn close(self) {
        self.saver.close();
    }
}
