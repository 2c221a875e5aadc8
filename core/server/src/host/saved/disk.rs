//! Decides what a picture of the mirrors means for each saved copy, and writes that on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_common::IgnorePoison;
use cfgstore_link_fallback::{Displaced, Folder, Lack, Readers, SavedCopy, SealedOverrides};
use tokio::runtime::Builder;
use tokio::sync::watch;

use super::displaced::Replacement;
use super::{Authority, Content, PRIVATE, Picture, Shown};
use crate::host::layout::Layout;

/// The files are read again after this many pictures, so that a damaged or deleted one is replaced.
const PICTURES_BETWEEN_READS: u32 = 10;

pub(super) struct Saver {
    layout: Arc<Layout>,
    /// A host without links needs no thread.
    running: Option<(watch::Sender<Picture>, JoinHandle<()>)>,
}

impl Saver {
    pub fn new(layout: &Arc<Layout>) -> Saver {
        Saver {
            layout: layout.clone(),
            running: None,
        }
    }

    /// A slow disk skips pictures, but not the first. Only that one is certain to show that a store is new.
    pub fn send(&mut self, picture: Picture) {
        if let Some((pictures, _)) = &self.running {
            pictures.send_replace(picture);
        } else if let Err(error) = self.start(picture) {
            note(&self.layout, Err(error));
        }
    }

    fn start(&mut self, first: Picture) -> io::Result<()> {
        let (sender, mut pictures) = watch::channel(first.clone());
        let layout = self.layout.clone();
        let body = move || {
            let runtime = Builder::new_current_thread()
                .build()
                .expect("a runtime without drivers needs no resources");
            let mut disk = Disk::default();
            let later = std::iter::from_fn(|| {
                runtime.block_on(pictures.changed()).ok()?;
                Some(pictures.borrow_and_update().clone())
            });
            for picture in [first].into_iter().chain(later) {
                if layout.lock.is_displaced() {
                    break;
                }
                note(&layout, disk.follow(&layout, &picture));
                *layout.usage.displaced.lock().ignore_poison() = disk.displaced();
                // A container starts from its agent's copy of the whole mirror.
                if !layout.group.admits_all_users {
                    *layout.usage.saved.lock().ignore_poison() = disk.digests();
                }
            }
        };
        self.running = Some((
            sender,
            std::thread::Builder::new()
                .name("cfgstore-saver".to_owned())
                .spawn(body)?,
        ));
        Ok(())
    }

    pub fn close(self) {
        if let Some((pictures, thread)) = self.running {
            drop(pictures);
            let _ = thread.join();
        }
    }
}

fn note(layout: &Layout, result: io::Result<()>) {
    let was_failing = layout.fails_to_save_copies.swap(result.is_err(), Relaxed);
    if let (Err(error), false) = (result, was_failing) {
        tracing::warn!(%error, "the linked environments were not saved for a start without this server; it will be retried");
    }
}

/// What the files are known to hold.
#[derive(Default)]
struct Disk {
    folders: BTreeMap<Folder, Known>,
    pictures: u32,
}

#[derive(Default)]
struct Known {
    readers: Option<Readers>,
    copies: BTreeMap<Name, Option<Arc<SavedCopy>>>,
    displaced: BTreeMap<Name, Arc<Displaced>>,
}

impl Disk {
    fn digests(&self) -> BTreeMap<Name, BTreeSet<u64>> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, copy) in self.folders.values().flat_map(|it| &it.copies) {
            all.entry(name.clone())
                .or_default()
                .extend(copy.as_ref().map(|it| it.digest));
        }
        all
    }

    fn displaced(&self) -> BTreeMap<Name, Arc<Displaced>> {
        let all = self.folders.values().flat_map(|known| known.displaced.clone());
        all.filter(|(_, displaced)| !displaced.missing.is_empty())
            .collect()
    }

    /// One failure keeps no other copy from being written or removed.
    fn follow(&mut self, layout: &Layout, picture: &Picture) -> io::Result<()> {
        self.pictures = (self.pictures + 1) % PICTURES_BETWEEN_READS;
        self.folders.retain(|it, _| picture.mirrors.contains_key(it));
        let mut result = Ok(());
        for former in Folder::all(&layout.paths)
            .iter()
            .filter(|it| !picture.mirrors.contains_key(it))
        {
            result = result.and(former.remove_all());
        }
        for (folder, shown) in picture
            .mirrors
            .iter()
            .filter_map(|(folder, it)| Some((folder, it.as_ref()?)))
        {
            let known = self.folders.entry(folder.clone()).or_default();
            if self.pictures == 0 {
                known.copies.clear();
            }
            result = result.and(known.follow(&layout.paths, folder, shown, picture));

            // During an outage, the entrypoint may replace a copy with the exported one.
            if picture.is_of_container && !picture.is_current {
                known.copies.clear();
            }
        }
        result
    }
}

impl Known {
    fn follow(
        &mut self,
        paths: &HostPaths,
        folder: &Folder,
        shown: &Shown,
        picture: &Picture,
    ) -> io::Result<()> {
        // The owner may have keys that the group must not see. So the folder closes before its files change, and opens after.
        if shown.readers == PRIVATE {
            self.admit(folder, PRIVATE)?;
        }
        let present = folder.environments();
        self.copies.retain(|name, copy| {
            copy.is_some() == present.contains(name) && shown.environments.contains_key(name)
        });
        let mut result = folder.retain(|it| shown.environments.contains_key(it));
        let mut has_older_copy = false;
        self.displaced.clear();
        for (name, content) in &shown.environments {
            let read = || folder.read(name).ok().flatten().map(Arc::new);
            let old = self.copies.remove(name).unwrap_or_else(read);
            let kept = old.as_ref().and_then(|it| kept(it, content, shown, picture));
            has_older_copy |= kept.is_some();
            let mut wanted = match content {
                Content::Present(new) => kept.or_else(|| Some(new.clone())),
                _ => kept,
            };
            wanted = wanted.map(|copy| with_ancestors(copy, old.as_ref(), picture));

            let replacement = Replacement {
                folder,
                name,
                old: old.as_deref(),
                wanted: wanted.as_deref(),
                content,
                picture,
            };
            let outcome = replacement.follow();
            result = result.and(outcome.error.map_or(Ok(()), Err));
            if let Some(displaced) = outcome.displaced {
                self.displaced.insert(name.clone(), displaced.into());
            }
            if outcome.needs_old_copy {
                wanted = old.as_deref().map(behind_the_mirror);
                has_older_copy = true;
            }

            let changed = match (old, wanted) {
                (Some(old), Some(new)) if old.is_like(&new) && old.ancestors == new.ancestors => {
                    Ok(Some(old))
                }
                (Some(old), Some(new)) => {
                    if let Some((old, new)) = old.keyring().zip(new.keyring()) {
                        result = result.and(SealedOverrides::follow_keys(paths, name, &old, &new));
                    }
                    folder.write(name, &new).map(|()| Some(new))
                }
                (None, Some(new)) => {
                    // The folder may be new. Without older files it can open first, so that a crash hides no copy.
                    self.readers = None;
                    if present.is_empty() {
                        result = result.and(folder.create().and_then(|()| self.admit(folder, shown.readers)));
                    }
                    folder.write(name, &new).map(|()| Some(new))
                }
                _ if present.contains(name) && !matches!(content, Content::Unknown) => {
                    folder.remove_copy(name).map(|()| None)
                }
                _ => Ok(None),
            };
            result = result.and(changed.map(|it| drop(self.copies.insert(name.clone(), it))));
        }
        // The folder of one user or group has never had the keys of anybody else.
        if !has_older_copy || matches!(shown.readers, Readers::Only(_)) {
            self.admit(folder, shown.readers)?;
        }
        result
    }

    fn admit(&mut self, folder: &Folder, readers: Readers) -> io::Result<()> {
        if self.readers != Some(readers) {
            folder.admit(readers)?;
            self.readers = Some(readers);
        }
        Ok(())
    }
}

/// Adds the ancestors of its store, by which a later restore of an older backup is told from a move.
fn with_ancestors(
    mut copy: Arc<SavedCopy>,
    old: Option<&Arc<SavedCopy>>,
    picture: &Picture,
) -> Arc<SavedCopy> {
    let ancestors = match (&picture.restore, old) {
        (Some(restore), _) if restore.cluster_id == copy.cluster_id => {
            restore.backups.iter().map(|backup| backup.cluster_id).collect()
        }
        // An agent hears of a restored store while its mirror still shows the previous one.
        (_, Some(old)) if old.cluster_id == copy.cluster_id => old.ancestors.clone(),
        _ => Vec::new(),
    };

    if let Some(old) = old.filter(|old| old.is_like(&copy) && old.ancestors == ancestors) {
        return old.clone();
    }
    if copy.ancestors != ancestors {
        Arc::make_mut(&mut copy).ancestors = ancestors;
    }
    copy
}

/// Returns a copy that serves no program beside a current mirror.
fn behind_the_mirror(copy: &SavedCopy) -> Arc<SavedCopy> {
    let mut unmarked = copy.clone();
    unmarked.stands_in = None;
    Arc::new(unmarked)
}

/// Returns a copy as it must remain, if it is better than what its mirror has.
fn kept(
    copy: &Arc<SavedCopy>,
    content: &Content,
    shown: &Shown,
    picture: &Picture,
) -> Option<Arc<SavedCopy>> {
    let standing_in = |lack| {
        let mut marked = SavedCopy::clone(copy);
        marked.stands_in = Some(lack);
        Some(Arc::new(marked))
    };
    let is_mirror_newer = picture.is_current || copy.is_reached_by(shown.cluster_id, shown.revision);
    let is_of_earlier_store = copy.stands_in == Some(Lack::Environment);
    // Only a store that nobody has written to is at revision 1.
    let is_store_new = picture.is_current && shown.revision == 1;
    let stays = match content {
        _ if picture.authority == Authority::Refusal => false,
        Content::Unknown => true,
        Content::Present(new) if is_of_earlier_store => !(picture.is_current && new.is_usable()),
        _ if is_of_earlier_store => true,
        Content::Missing | Content::Denied if is_store_new => return standing_in(Lack::Environment),
        Content::Locked => return standing_in(Lack::MasterKey),
        Content::Present(_) | Content::Missing => !is_mirror_newer,
        Content::Keyless if copy.keys.is_empty() => true,
        Content::Denied | Content::Keyless => !is_mirror_newer && picture.authority != Authority::Members,
    };
    stays.then(|| copy.clone())
}
