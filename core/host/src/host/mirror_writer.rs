//! Writes one mirror: wraps the publisher with backoff, recovery from a removed directory, and
//! progress reports.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::host::{self, HostPaths};
use cfgstore_common::namespace::is_reserved;
use cfgstore_link_values::disk::AllowedReaders;
use cfgstore_mirror::{Change, KeyRanges, Location, PublishError, Publisher, PublisherOptions, Snapshot};
use cfgstore_server_base::placed::TrackedFile;
use tokio::sync::Notify;

use super::pools::Pools;
use super::releases::Releases;
use super::state::{HostState, MirrorState};
use super::sync::{Published, Watched};

/// Bounds of the exponential backoff after a failed publish.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Returns the mode of a mirror's directory. A shared one admits whoever may read its files.
pub(crate) fn dir_mode(options: &PublisherOptions, is_shared: bool) -> u32 {
    let readers = if is_shared { options.file_mode & 0o044 } else { 0 };
    0o700 | readers | readers >> 2
}

/// The parts of a mirror that other threads use, and that are no values in the [`HostState`]: its progress, which
/// changes with each write, and the pages in which PHP's workers count.
#[derive(Default)]
pub(crate) struct LiveMirror {
    pub progress: Watched<MirrorProgress>,
    /// Signals that the mirror has got a directory.
    pub opened: Notify,
    pub pools: Pools,
    pub releases: Releases,
}

/// What a mirror has published last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MirrorProgress {
    /// The last published generation, or 0 before the first.
    pub generation: u64,
    /// The last published revision, or 0 before the first.
    pub revision: i64,
    /// The same without the journal's changes, which an extension of release 0.6.0 does not see.
    pub files_revision: i64,
    /// The cluster to which the revision belongs.
    pub cluster_id: u64,
    pub(crate) published_unix_ms: u64,
    /// The number of published keys.
    pub keys: usize,
    /// The size of the published data.
    pub size_bytes: u64,
    /// The data is a stored copy or a seed.
    pub is_restored: bool,
    /// The mirror is not being updated, because publishing fails or an agent cannot reach its members.
    pub(crate) failing: bool,
    /// The last publish failed for a reason that the next full copy will not fix, such as lack of space.
    pub publish_failed: bool,
}

impl MirrorProgress {
    /// Describes a generation that was published without a failure.
    pub(crate) fn of(published: &Snapshot) -> MirrorProgress {
        MirrorProgress {
            generation: published.generation(),
            revision: published.revision(),
            files_revision: published.files_revision(),
            cluster_id: published.cluster_id(),
            published_unix_ms: published.published_unix_ms(),
            keys: published.len(),
            size_bytes: published.size_bytes(),
            is_restored: published.is_restored(),
            failing: false,
            publish_failed: false,
        }
    }

    /// Returns an explanation for readers if the mirror is not being updated.
    pub fn last_error(&self) -> Option<String> {
        self.failing.then(|| {
            "the mirror could not be published, and readers keep the last copy; it will be retried, and the agent's log says why"
                .to_owned()
        })
    }
}

/// Returns the options for a mirror in `mirror_dir`, or else in a private directory in shared memory.
pub(crate) fn publisher_options(paths: &HostPaths, mirror_dir: Option<&Path>) -> PublisherOptions {
    if let Some(dir) = mirror_dir {
        return PublisherOptions::directory(dir);
    }
    let mut options = PublisherOptions::linked(paths.mirror_link());
    if let Some(fault) = host::shared_memory_fault() {
        tracing::warn!("{fault}; {}", host::SHARED_MEMORY_REMEDY);
        options.location = Location::Linked {
            link: paths.mirror_link(),
            root: paths.data_dir().to_path_buf(),
        };
    }
    options
}

/// Withdraws the mirrors that a stopped server has left. The data directory must be locked.
pub fn remove_mirrors(paths: &HostPaths, mirror_dir: Option<&Path>) -> Result<(), PublishError> {
    for link in paths.filtered_links() {
        Publisher::open(PublisherOptions::linked(link))?.remove()?;
    }
    let mut options = publisher_options(paths, mirror_dir);
    let Some(dir) = mirror_dir else {
        return Publisher::open(options)?.remove();
    };
    // An administrator may have created this directory, and admitted a group to it.
    options.dir_mode = dir_mode(&options, cfgstore_mirror::acl::group_may_search(dir));
    let mut publisher = Publisher::open(options)?;
    publisher.offer_keys(&[])?;
    publisher.withdraw(&KeyRanges::default())
}

/// Returns whether a key belongs in the mirror. Reserved keys, such as those of locks, do not. The records of
/// releases do if the store `has_releases`. In any other store, a client may have written them.
pub(crate) fn is_mirrored(key: &[u8], has_releases: bool) -> bool {
    !is_reserved(key) || has_releases && cfgstore_mirror::releases::is_release_record(key)
}

/// The write side of one mirror.
pub struct MirrorWriter {
    options: PublisherOptions,
    /// The lock of the data directory. Once it is displaced, the mirror's link belongs to another server.
    lock: TrackedFile,
    /// `None` while there is no usable directory.
    publisher: Option<Publisher>,
    /// The directory that was opened last.
    dir: Option<PathBuf>,
    live: Arc<LiveMirror>,
    host_state: Published<HostState>,
    /// Set if the last publish failed.
    failure: Option<Failure>,
    /// The data keys of each environment. Until they are known, those of the previous process stay.
    keys: Option<Vec<(String, String)>>,
    are_keys_written: bool,
    /// The environments that the readers are granted, and whose keys the members have lost.
    pub(crate) locked: Vec<String>,
    /// `None` until the rights are known.
    readable: Option<KeyRanges>,
}

/// The last publish error and its retry schedule.
struct Failure {
    error: PublishError,
    /// Doubles with every attempt, because a failed publish costs as much as a successful one.
    pause: Duration,
    next_try: Instant,
    /// The directory that lacks space and the bytes needed. The backoff ends as soon as they are available.
    missing_space: Option<(PathBuf, u64)>,
}

impl MirrorWriter {
    /// Opens the mirror, keeping the data of the previous process, and reports its path. If
    /// shared memory is full, a later publish creates the mirror.
    pub(crate) fn open(
        options: PublisherOptions,
        lock: TrackedFile,
        live: Arc<LiveMirror>,
        host_state: Published<HostState>,
    ) -> Result<MirrorWriter, PublishError> {
        let mut writer = MirrorWriter {
            options,
            lock,
            publisher: None,
            dir: None,
            live,
            host_state,
            failure: None,
            keys: None,
            locked: Vec::new(),
            readable: None,
            are_keys_written: false,
        };
        match writer.open_publisher() {
            Ok(publisher) => writer.publisher = Some(publisher),
            Err(error @ PublishError::NoSpace { .. }) => writer.note_failure(error),
            Err(error) => return Err(error),
        }
        Ok(writer)
    }

    fn open_publisher(&mut self) -> Result<Publisher, PublishError> {
        if self.lock.is_displaced() {
            let path = self.lock.path().with_file_name("");
            return Err(PublishError::Removed { path });
        }
        let publisher = Publisher::open(self.options.clone())?;
        if let Some(damage) = publisher.found_damage() {
            tracing::warn!(%damage, "the mirror left by the last process is unreadable, it is replaced");
        }
        self.live.pools.open(publisher.dir(), &self.options);
        self.live.releases.open(publisher.dir(), &self.options);
        if let Err(error) = cfgstore_mirror::notes::create(publisher.dir(), &self.options) {
            tracing::warn!(%error, "the status will not see the requests and departed workers of this mirror's readers");
        }
        self.live.releases.update_running_steps(publisher.current());
        self.dir = Some(publisher.dir().to_path_buf());
        self.update_state(|mirror| mirror.directory.clone_from(&self.dir));
        self.live.opened.notify_one();
        Ok(publisher)
    }

    /// Returns the published generation.
    pub fn current(&self) -> Option<&Arc<Snapshot>> {
        self.publisher.as_ref().and_then(Publisher::current)
    }

    /// Returns the mirror's directory, if it has one.
    pub fn dir(&self) -> Option<&Path> {
        self.dir.as_deref()
    }

    pub(crate) fn live(&self) -> &Arc<LiveMirror> {
        &self.live
    }

    /// Returns how far the mirror has got.
    #[inline]
    pub fn progress(&self) -> &Watched<MirrorProgress> {
        &self.live.progress
    }

    /// Changes this mirror's part of the host's state, if that lists it.
    pub(crate) fn update_state(&self, change: impl Fn(&mut MirrorState)) {
        self.host_state
            .update(|state| state.mirror_mut(&self.live).map(&change));
    }

    /// Returns whether the last publish failed.
    pub fn is_failing(&self) -> bool {
        self.failure.is_some()
    }

    /// Describes the error of the last publish, if it failed.
    pub fn last_error(&self) -> Option<String> {
        let failure = self.failure.as_ref()?;
        Some(format!("the mirror cannot be published: {}", failure.error))
    }

    /// Returns `false` during the backoff after a failure. This check is cheap.
    pub fn may_try(&self) -> bool {
        self.failure.as_ref().is_none_or(|failure| {
            let has_free_space =
                |(directory, bytes): &(PathBuf, u64)| cfgstore_mirror::has_free_space(directory, *bytes);
            Instant::now() >= failure.next_try || failure.missing_space.as_ref().is_some_and(has_free_space)
        })
    }

    /// Returns whether the last publish failed for lack of a base generation, which a full copy fixes.
    pub(crate) fn needs_full_copy(&self) -> bool {
        let error = self.failure.as_ref().map(|failure| &failure.error);
        matches!(
            error,
            Some(
                PublishError::NoBase { .. }
                    | PublishError::RevisionBackwards { .. }
                    | PublishError::ReadBack(_)
                    | PublishError::Removed { .. }
            )
        )
    }

    /// Withdraws the published keys that are outside `readable`. This ignores the backoff.
    pub(crate) fn limit_to(&mut self, readable: &KeyRanges) {
        self.readable = Some(readable.clone());
        let published = self.current().map(|current| current.ranges());
        if published.is_some_and(|published| published.intersection(readable) != published) {
            self.withdraw(readable);
        }
    }

    /// Replaces the readers' data keys. Nothing more is published until they are written.
    pub fn offer_keys(&mut self, keys: Vec<(String, String)>) {
        self.keys = Some(keys);
        if let Err(error) = self.write_keys() {
            tracing::warn!(%error, "the encryption keys could not be offered to this host's programs; it will be retried");
        }
    }

    /// Returns the data keys that the readers have, which may be those of an earlier process.
    pub(crate) fn offered_keys(&self) -> Vec<(String, String)> {
        self.dir()
            .and_then(|dir| cfgstore_mirror::all_offered_keys(dir).ok())
            .unwrap_or_default()
    }

    /// Returns the readers' data keys for one environment, which may be empty, or `None` until they are known.
    pub(crate) fn keys_of(&self, environment: &str) -> Option<&str> {
        Some(
            self.keys
                .as_ref()?
                .iter()
                .find(|it| it.0 == environment)
                .map_or("", |it| &it.1),
        )
    }

    /// Returns the keys that the readers may have, or `None` until the rights are known.
    pub(crate) fn readable(&self) -> Option<&KeyRanges> {
        self.readable.as_ref()
    }

    /// Returns `None` until the rights are known.
    pub(crate) fn may_show(&self, prefix: &[u8]) -> Option<bool> {
        Some(self.readable.as_ref()?.contains_prefix(prefix))
    }

    pub(crate) fn readers(&self) -> AllowedReaders {
        self.options
            .reader
            .map_or(AllowedReaders::Mode(self.options.dir_mode), AllowedReaders::Only)
    }

    fn write_keys(&mut self) -> Result<(), PublishError> {
        self.are_keys_written = false;
        if let Some((publisher, keys)) = self.publisher.as_mut().zip(self.keys.as_ref()) {
            publisher.offer_keys(keys)?;
            self.are_keys_written = true;
        }
        Ok(())
    }

    /// Admits or excludes the server's group.
    pub(crate) fn share_with_group(&mut self, is_shared: bool) {
        let mode = dir_mode(&self.options, is_shared);
        if std::mem::replace(&mut self.options.dir_mode, mode) == mode {
            return;
        }
        let changed = self
            .publisher
            .as_mut()
            .map(|publisher| publisher.set_dir_mode(mode));
        if !is_shared {
            self.withdraw(&KeyRanges::all());
        }
        if let Some(Err(error)) = changed {
            // Nothing more is published until the directory has been opened with the new mode.
            self.abandon_dir();
            self.note_failure(error);
        }
    }

    /// The revision stays the same, so this neither counts as progress nor ends a failure.
    fn withdraw(&mut self, kept: &KeyRanges) {
        if let Some(Err(error)) = self.publisher.as_mut().map(|publisher| publisher.withdraw(kept)) {
            self.note_failure(error);
        }
        self.live.releases.update_running_steps(self.current());
    }

    /// See [`Publisher::is_quick`]. A mirror that has a failure to recover from is never quick.
    pub fn is_quick(&self, count: usize, bytes: usize) -> bool {
        (self.sound_publisher()).is_some_and(|publisher| publisher.is_quick(count, bytes))
    }

    fn sound_publisher(&self) -> Option<&Publisher> {
        (self.publisher.as_ref()).filter(|_| !self.is_failing() && self.are_keys_written)
    }

    /// See [`Publisher::prepare_journal`].
    pub(crate) fn prepare_journal(&mut self) {
        if let Some(publisher) = &mut self.publisher {
            publisher.prepare_journal();
        }
    }

    /// See [`Publisher::can_append`]. A mirror that has a failure to recover from needs a new generation.
    pub(crate) fn can_append(&self, revision: i64, changes: &[Change<'_>]) -> bool {
        (self.sound_publisher()).is_some_and(|publisher| publisher.can_append(revision, changes))
    }

    /// Like [`MirrorWriter::publish_changes`], for changes that the journal [can take](MirrorWriter::can_append).
    pub(crate) fn append_changes(&mut self, revision: i64, changes: &[Change<'_>]) -> bool {
        let appended = self.try_publish(|publisher| publisher.append_changes(revision, changes));
        self.note_result(appended)
    }

    /// Publishes the journal's changes as a generation, if it has any. Returns `false` if that fails.
    ///
    /// A failing mirror is left to its source. It may lack later changes, so a success here must not end its failure.
    pub(crate) fn write_files(&mut self) -> bool {
        let before = self.live.progress.get();
        if before.files_revision == before.revision || self.is_failing() {
            return true;
        }
        let is_published = self.publish_changes(before.revision, &[]);
        if before.failing {
            // An agent has lost its members meanwhile.
            self.live.progress.update(|progress| progress.failing = true);
        }
        is_published
    }

    /// Lets the next attempt follow a failure at once.
    pub fn end_backoff(&mut self) {
        if let Some(failure) = &mut self.failure {
            failure.next_try = Instant::now();
        }
    }

    /// Publishes changes on top of the current generation, and returns whether that succeeded.
    pub fn publish_changes(&mut self, revision: i64, changes: &[Change<'_>]) -> bool {
        let has_base = self.current().is_some();
        self.publish(|publisher| match has_base {
            true => publisher.publish_changes(revision, changes.iter().copied()),
            // A directory that was just opened may hold any earlier revision.
            false => Err(PublishError::NoBase {
                path: publisher.dir().to_path_buf(),
            }),
        })
    }

    /// Calls `write` to publish a generation, and returns whether it succeeded. After a failure, retry once
    /// [`MirrorWriter::may_try`] allows it.
    pub fn publish(
        &mut self,
        write: impl FnOnce(&mut Publisher) -> Result<cfgstore_mirror::Published, PublishError>,
    ) -> bool {
        let published = self.try_publish(|publisher| {
            if write(publisher)?.rewrite_deferred {
                tracing::warn!("the mirror's file system is short of space, only a delta was published");
            }
            Ok(())
        });
        self.note_result(published)
    }

    fn note_result(&mut self, published: Result<(), PublishError>) -> bool {
        match published {
            Ok(()) => {
                if self.failure.take().is_some() {
                    tracing::info!("the mirror is published again");
                }
                true
            }
            Err(error) => {
                if matches!(error, PublishError::Removed { .. }) {
                    self.abandon_dir();
                }
                self.note_failure(error);
                false
            }
        }
    }

    fn try_publish(
        &mut self,
        write: impl FnOnce(&mut Publisher) -> Result<(), PublishError>,
    ) -> Result<(), PublishError> {
        if self.publisher.is_none() {
            self.publisher = Some(self.open_publisher()?);
            self.are_keys_written = false;
        }
        if !self.are_keys_written {
            self.write_keys()?;
        }
        let Some(publisher) = &mut self.publisher else {
            unreachable!("it was opened above")
        };
        write(publisher)?;
        self.live.releases.update_running_steps(publisher.current());
        let progress = publisher.current().map(|published| MirrorProgress::of(published));
        self.live.progress.set(progress.unwrap_or_default());
        Ok(())
    }

    fn note_failure(&mut self, error: PublishError) {
        let before = self.failure.take();
        // Log each kind of error once. The messages cannot be compared, because they contain changing sizes.
        let kind = |error: &PublishError| std::mem::discriminant(error);
        if before.as_ref().map(|failure| kind(&failure.error)) != Some(kind(&error)) {
            tracing::error!(%error, "the mirror could not be published; readers keep the last generation, and it will be retried");
        }
        let pause = before.map_or(MIN_BACKOFF, |failure| (failure.pause * 2).min(MAX_BACKOFF));
        let missing_space = match &error {
            // If the file system reports enough space, another limit was hit and only the backoff applies.
            PublishError::NoSpace { path, needed_bytes }
                if !cfgstore_mirror::has_free_space(path, *needed_bytes) =>
            {
                Some((path.clone(), *needed_bytes))
            }
            _ => None,
        };
        self.failure = Some(Failure {
            error,
            pause,
            next_try: Instant::now() + pause,
            missing_space,
        });
        let publish_failed = !self.needs_full_copy();
        self.live.progress.update(|progress| {
            progress.failing = true;
            progress.publish_failed = publish_failed;
        });
    }

    fn abandon_dir(&mut self) {
        match self.publisher.take() {
            Some(publisher) if self.lock.is_displaced() => publisher.discard(),
            Some(publisher) => publisher.retire(),
            None => {}
        }
    }

    /// Signals to readers that the publisher is alive. Also marks the data as current if `is_current` is true
    /// and publishing works.
    ///
    /// Returns `false` if the directory was removed, and keeps doing so until the caller has tried to publish
    /// a full copy.
    pub(crate) fn heartbeat(&mut self, is_current: bool) -> bool {
        if !self.are_keys_written || self.keys.as_ref().is_some_and(|it| !it.is_empty()) {
            // Another program may have removed the file. The next publish reports a failure.
            let _ = self.write_keys();
        }
        let is_failing = self.is_failing();
        let Some(publisher) = &mut self.publisher else {
            return is_failing;
        };
        let before = publisher.generation();
        let result = publisher.heartbeat(cfgstore_mirror::boot_ms(), is_current && !is_failing);
        // A heartbeat may move the same revision to a new base.
        if let Some(moved) = publisher.current().filter(|_| publisher.generation() != before) {
            self.live.progress.update(|progress| {
                (progress.generation, progress.size_bytes) = (moved.generation(), moved.size_bytes());
            });
        }
        match result {
            Ok(()) => true,
            Err(PublishError::Removed { path }) => {
                tracing::error!(path = %path.display(), "the mirror or one of its files was removed; creating a new one");
                self.abandon_dir();
                false
            }
            Err(error) => {
                tracing::debug!(%error, "the mirror heartbeat failed");
                true
            }
        }
    }

    /// Withdraws the mirror with its keys, and removes it.
    pub fn remove(mut self) -> Result<(), PublishError> {
        self.publisher
            .take()
            .map_or_else(|| self.open_publisher(), Ok)?
            .remove()
    }

    /// Closes the mirror. Readers keep the published data, and the next process reuses the directory.
    pub fn close(self) {
        match self.publisher {
            Some(publisher) if self.lock.is_displaced() => publisher.discard(),
            Some(publisher) => publisher.close(),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_mirror::{Entry, Origin, Reader};

    use super::*;

    fn writer(options: PublisherOptions) -> MirrorWriter {
        MirrorWriter::open(
            options,
            TrackedFile::at("/".into()),
            Arc::default(),
            Published::default(),
        )
        .unwrap()
    }

    fn publish(writer: &mut MirrorWriter, value: &[u8]) -> bool {
        let origin = Origin {
            cluster_id: 1,
            revision: 1,
            restored: false,
        };
        let entry = Entry {
            key: b"k",
            value,
            create_revision: 1,
            mod_revision: 1,
            version: 1,
        };
        writer.publish(|publisher| publisher.publish_full(origin, [entry]))
    }

    #[test]
    fn a_removed_directory_is_reported_until_it_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut writer = writer(PublisherOptions::directory(&directory));
        assert!(publish(&mut writer, b"") && writer.heartbeat(true));
        std::fs::remove_dir_all(&directory).unwrap();
        // A busy caller may ignore the first reports.
        for is_current in [false, true, false] {
            assert!(!writer.heartbeat(is_current));
        }
        assert!(publish(&mut writer, b"") && writer.heartbeat(true));
        assert!(directory.is_dir());
    }

    #[test]
    fn an_error_that_a_full_copy_fixes_is_not_a_publish_failure() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut options = PublisherOptions::directory(&directory);
        options.max_bytes = 10_000;
        let mut writer = writer(options);
        let state = |writer: &MirrorWriter| {
            let progress = writer.progress().get();
            (progress.failing, progress.publish_failed)
        };
        assert!(publish(&mut writer, b""));
        std::fs::remove_dir_all(&directory).unwrap();
        assert!(!publish(&mut writer, b""));
        assert_eq!(state(&writer), (true, false));
        assert!(!publish(&mut writer, &[0; 10_000]));
        assert_eq!(state(&writer), (true, true));
        assert!(publish(&mut writer, b""));
        assert_eq!(state(&writer), (false, false));
    }

    #[test]
    fn an_outdated_copy_is_not_marked_as_current() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut options = PublisherOptions::directory(&directory);
        options.max_bytes = 10_000;
        let mut writer = writer(options);
        let reader = Reader::open(&directory).unwrap();
        assert!(publish(&mut writer, b"") && writer.heartbeat(false));
        assert_eq!(reader.heartbeat_boot_ms(), 0);
        assert!(!publish(&mut writer, &[0; 10_000]) && writer.heartbeat(true));
        assert_eq!(reader.heartbeat_boot_ms(), 0);
        assert!(publish(&mut writer, b"") && writer.heartbeat(true));
        assert_ne!(reader.heartbeat_boot_ms(), 0);
    }
}
