//! The writing end of the host's mirror: the publisher, opened anew when its folder is lost, and what others may know of it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::RESERVED_PREFIX;
use cfgstore_client::host::HostPaths;
use cfgstore_mirror::{Place, PublishError, Published, Publisher, PublisherOptions, Snapshot};
use cfgstore_proto::etcdserverpb::ResponseHeader;
use tokio::sync::watch;

/// Pauses between tries to publish what could not be published.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// Where a mirror folder is made when the host has no tmpfs to write to: slower to publish, and as good to
/// read.
const TMPFS: &str = "/dev/shm";

/// How far the mirror is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MirrorProgress {
    /// Generation last published; 0: none yet.
    pub generation: u64,
    /// Revision it holds; 0: none yet.
    pub revision: i64,
    /// Names the store that the revision is of, as headers do.
    pub cluster_id: u64,
    /// How long the last generation took to publish.
    pub last_publish: Duration,
    /// It does not follow: it could not be published, or an agent's members are away.
    pub failing: bool,
    /// The last try to publish failed for a reason that a full copy, which follows soon, does not mend: lack of space, say.
    pub publish_failed: bool,
}

impl MirrorProgress {
    /// What readers should know of it.
    pub fn last_error(&self) -> Option<String> {
        self.failing.then(|| {
            "the mirror could not be published, and readers keep the last copy; it is tried again, and the agent's log says why"
                .to_owned()
        })
    }
}

/// Waits until the mirror holds the revision of `written`, the answer to a write: what a process of this host was told is written, every process of this host
/// then reads. Not for ever, and not at all while the mirror can't be published, or nobody has asked for it.
pub(crate) async fn wait_until_mirrored(
    progress: &watch::Receiver<MirrorProgress>,
    written: &ResponseHeader,
) {
    const WAIT_MAX: Duration = Duration::from_secs(1);
    let mut progress = progress.clone();
    let mirrored = progress.wait_for(|progress| {
        let holds = progress.cluster_id == written.cluster_id && progress.revision >= written.revision;
        holds || progress.failing || progress.generation == 0
    });
    // Late is no failure of the write.
    let _ = tokio::time::timeout(WAIT_MAX, mirrored).await;
}

/// Where the mirror of a host lives: in `mirror_dir`, or else in a folder of its own in shared memory.
pub(crate) fn publisher_options(paths: &HostPaths, mirror_dir: Option<&Path>) -> PublisherOptions {
    if let Some(dir) = mirror_dir {
        return PublisherOptions::folder(dir);
    }
    let mut options = PublisherOptions::linked(paths.mirror_link());
    if !Path::new(TMPFS).is_dir() {
        tracing::warn!(
            tmpfs = TMPFS,
            "this host has no tmpfs there, the mirror is kept in the data folder"
        );
        options.place = Place::Linked {
            link: paths.mirror_link(),
            root: paths.data_dir().to_path_buf(),
        };
    }
    options
}

/// Whether a key is configuration, and not cfgstore's own (a lock, for one).
pub(crate) fn is_public(key: &[u8]) -> bool {
    !key.starts_with(RESERVED_PREFIX)
}

/// See the module. Used by one thread.
pub(crate) struct MirrorWriter {
    options: PublisherOptions,
    /// `None` after the folder was lost, until another could be opened.
    publisher: Option<Publisher>,
    progress: watch::Sender<MirrorProgress>,
    directory: watch::Sender<Option<PathBuf>>,
    /// Why the last try to publish failed, if it did.
    failure: Option<Failure>,
}

/// Why nothing can be published at present, and when to try again.
struct Failure {
    error: PublishError,
    /// It grows with every try, as each costs as much as a publish that succeeds.
    pause: Duration,
    next_try: Instant,
    /// The folder whose file system lacks room, and for how many bytes: the next try comes as soon as there is.
    missing_space: Option<(PathBuf, u64)>,
}

impl MirrorWriter {
    /// Opens the mirror, with what the last process published in it. A host whose shared memory is full has no mirror yet, and
    /// gets one when there is room. `folder` is told where the mirror is.
    pub fn open(
        options: PublisherOptions,
        progress: watch::Sender<MirrorProgress>,
        directory: watch::Sender<Option<PathBuf>>,
    ) -> Result<MirrorWriter, PublishError> {
        let mut writer = MirrorWriter {
            options,
            publisher: None,
            progress,
            directory,
            failure: None,
        };
        match writer.open_publisher() {
            Ok(publisher) => writer.publisher = Some(publisher),
            Err(error @ PublishError::NoSpace { .. }) => writer.note_failure(error),
            Err(error) => return Err(error),
        }
        Ok(writer)
    }

    fn open_publisher(&self) -> Result<Publisher, PublishError> {
        let publisher = Publisher::open(self.options.clone())?;
        if let Some(damage) = publisher.found_damage() {
            tracing::warn!(%damage, "the mirror left by the last process is unreadable, it is replaced");
        }
        self.directory.send_replace(Some(publisher.dir().to_path_buf()));
        Ok(publisher)
    }

    /// What is published.
    pub fn current(&self) -> Option<&Arc<Snapshot>> {
        self.publisher.as_ref().and_then(Publisher::current)
    }

    /// What others may know.
    pub fn progress(&self) -> &watch::Sender<MirrorProgress> {
        &self.progress
    }

    /// Whether the last try to publish failed.
    pub fn is_failing(&self) -> bool {
        self.failure.is_some()
    }

    /// Why the last try to publish failed, if it did, and what to do about it.
    pub fn last_error(&self) -> Option<String> {
        let failure = self.failure.as_ref()?;
        Some(format!("the mirror cannot be published: {}", failure.error))
    }

    /// Whether it is time to try again after a failure; true also when there was none. It costs next to nothing.
    pub fn may_try(&self) -> bool {
        self.failure.as_ref().is_none_or(|failure| {
            let has_room = |(directory, bytes): &(PathBuf, u64)| cfgstore_mirror::has_room(directory, *bytes);
            Instant::now() >= failure.next_try || failure.missing_space.as_ref().is_some_and(has_room)
        })
    }

    /// Whether the last try failed because there is nothing that changes could be put on: a full copy is needed, and mends it.
    pub fn needs_full_copy(&self) -> bool {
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

    /// Has `write` publish `revision`, and returns whether it is published. `write` is told whether the publisher is a new one,
    /// to which only a full copy can be given, and answers `None` if there is nothing to do. After a failure, call it again when
    /// [`Outlet::may_try`] says so.
    pub fn publish(
        &mut self,
        revision: i64,
        write: impl FnOnce(&mut Publisher, bool) -> Result<Option<Published>, PublishError>,
    ) -> bool {
        match self.try_publish(revision, write) {
            Ok(()) => {
                if self.failure.take().is_some() {
                    tracing::info!(revision, "the mirror is published again");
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
        revision: i64,
        write: impl FnOnce(&mut Publisher, bool) -> Result<Option<Published>, PublishError>,
    ) -> Result<(), PublishError> {
        let is_new = self.publisher.is_none();
        if is_new {
            self.publisher = Some(self.open_publisher()?);
        }
        let Some(publisher) = &mut self.publisher else {
            unreachable!("it was opened above")
        };
        let began = Instant::now();
        let Some(done) = write(publisher, is_new)? else {
            return Ok(());
        };
        if done.rewrite_deferred {
            tracing::warn!("the mirror's file system is short of space, only a delta was published");
        }
        self.progress.send_replace(MirrorProgress {
            generation: done.generation,
            revision,
            cluster_id: publisher.current().map_or(0, |published| published.cluster_id()),
            last_publish: began.elapsed(),
            failing: false,
            publish_failed: false,
        });
        Ok(())
    }

    fn note_failure(&mut self, error: PublishError) {
        let before = self.failure.take();
        // Logged once and not at every try, by its kind: the sizes in its text change with every try.
        let kind = |error: &PublishError| std::mem::discriminant(error);
        if before.as_ref().map(|failure| kind(&failure.error)) != Some(kind(&error)) {
            tracing::error!(%error, "the mirror could not be published; readers keep the last generation, and it is tried again");
        }
        let pause = before.map_or(MIN_BACKOFF, |failure| (failure.pause * 2).min(MAX_BACKOFF));
        let missing_space = match &error {
            // Where there is room, the system counts something else.
            PublishError::NoSpace { path, needed_bytes }
                if !cfgstore_mirror::has_room(path, *needed_bytes) =>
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
        self.progress.send_modify(|progress| {
            progress.failing = true;
            progress.publish_failed = publish_failed;
        });
    }

    fn abandon_dir(&mut self) {
        if let Some(publisher) = self.publisher.take() {
            publisher.retire();
        }
    }

    /// What is due every second: tells readers that the publisher lives, and that what is published is current, if it is known to be;
    /// while publishing fails, it is not. Also looks after the folder. False: that was removed, and everything must be published again;
    /// it stays so until that was tried.
    pub fn heartbeat(&mut self, is_current: bool) -> bool {
        let is_failing = self.is_failing();
        let Some(publisher) = &mut self.publisher else {
            return is_failing;
        };
        match publisher.heartbeat(cfgstore_mirror::boot_ms(), is_current && !is_failing) {
            Ok(()) => true,
            Err(PublishError::Removed { path }) => {
                tracing::error!(path = %path.display(), "the mirror's folder was removed, another is made");
                self.abandon_dir();
                false
            }
            Err(error) => {
                tracing::debug!(%error, "the mirror's heartbeat had a fault");
                true
            }
        }
    }

    /// Ends in order: readers keep what is published, the next process goes on in the same folder.
    pub fn close(self) {
        if let Some(publisher) = self.publisher {
            publisher.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_mirror::{Entry, Origin, Reader};

    use super::*;

    fn writer(options: PublisherOptions) -> MirrorWriter {
        MirrorWriter::open(options, watch::Sender::default(), watch::Sender::default()).unwrap()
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
        writer.publish(1, |publisher, _| {
            publisher.publish_full(origin, [entry]).map(Some)
        })
    }

    #[test]
    fn a_lost_folder_is_told_of_until_another_is_made() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut writer = writer(PublisherOptions::folder(&directory));
        assert!(publish(&mut writer, b"") && writer.heartbeat(true));
        std::fs::remove_dir_all(&directory).unwrap();
        // Whoever is busy with something else may leave the first answers aside.
        for is_current in [false, true, false] {
            assert!(!writer.heartbeat(is_current));
        }
        assert!(publish(&mut writer, b"") && writer.heartbeat(true));
        assert!(directory.is_dir());
    }

    #[test]
    fn what_the_next_full_copy_mends_is_no_reason_to_give_up_waiting() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut options = PublisherOptions::folder(&directory);
        options.max_bytes = 10_000;
        let mut writer = writer(options);
        let state = |writer: &MirrorWriter| {
            let progress = writer.progress().borrow();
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
    fn readers_are_not_told_that_an_old_copy_is_current() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("mirror");
        let mut options = PublisherOptions::folder(&directory);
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
