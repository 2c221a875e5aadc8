//! A *record*: the file in `/dev/shm` with one build of Laravel's configuration.
//!
//! The worker that starts the build writes a [`RecordHeader`], and the build's supervisor adds its [`BuildOutcome`].
//! Each is a line of JSON. A record is only appended to, and a line counts once it is complete.
//!
//! A record needs no compatibility between versions: its name depends on the extension's version, and a missing one is
//! built again.
//!
//! The *worker* is a process of the web server, and the *supervisor* is the background process that runs `config:cache`
//! for it. The configuration depends on the variables of an *environment* in the store. During a gradual *release*,
//! some requests (its *canaries*) get new values, while the others keep the *published* ones.

use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, to_system_error};
use crate::inputs::{InputFiles, InputVersions};

/// The limit for a serialized configuration. That of a large application has about 60 KB.
pub const MAX_CONFIGURATION_MIB: u64 = 2;
/// The most bytes that are read from a record. The factor leaves room for the header, and for the growth of the
/// configuration by encryption and base64.
const MAX_RECORD_BYTES: u64 = (2 * MAX_CONFIGURATION_MIB) << 20;

/// The name of a record, which lets a worker judge it without opening it. Most parts are hashes.
#[derive(Clone, Copy, PartialEq)]
pub struct RecordName {
    /// The application's directory.
    pub application: u64,
    /// The cluster and the environment.
    pub environment: u64,
    /// The environment's published values, by their revisions.
    pub published: u64,
    /// The number of running releases whose new values the build has. It is 0 for the published values.
    pub canaries: u64,
    /// A hash of the application, the pool, the link, `APP_ENV` and the canaries. Records with the same *slot* replace
    /// each other, and only one of them is built at a time. After an edit of the dotenv file, the last good record also
    /// stays until a build succeeds.
    pub slot: u64,
    /// A keyed hash of the variables, the [`InputVersions`] of the files, and the extension's version.
    pub content: u64,
}

impl RecordName {
    /// Parses a file's name. Only the exact result of [`RecordName::file_name`] counts.
    pub fn parse(text: &str) -> Option<RecordName> {
        let mut parts = text.split('-').map(|part| u64::from_str_radix(part, 16).ok());
        let name = RecordName {
            application: parts.next()??,
            environment: parts.next()??,
            published: parts.next()??,
            canaries: parts.next()??,
            slot: parts.next()??,
            content: parts.next()??,
        };
        (name.file_name() == text).then_some(name)
    }

    /// Returns the file name: the six parts in hexadecimal, joined by hyphens, as in `9f3a-41c-7be-0-d2-65a1`.
    pub fn file_name(&self) -> String {
        let parts = [
            self.application,
            self.environment,
            self.published,
            self.canaries,
            self.slot,
            self.content,
        ];
        parts.map(|part| format!("{part:x}")).join("-")
    }

    /// Returns the part of a name that stands for an environment.
    pub fn hash_environment(cluster_id: u64, environment: &str) -> u64 {
        keyed_hash(&[], (cluster_id, environment.trim_matches('/')))
    }

    /// Returns the part of a name that stands for an application.
    pub fn hash_application(application: &Path) -> u64 {
        keyed_hash(&[], application.as_os_str())
    }
}

/// Hashes a value with HMAC. With a secret `key`, the result does not help to guess a password in `value`. The key is
/// empty for values that need no such protection.
pub fn keyed_hash(key: &[u8], value: impl Hash) -> u64 {
    struct HmacHasher(hmac::Context);
    impl Hasher for HmacHasher {
        fn write(&mut self, bytes: &[u8]) {
            self.0.update(bytes);
        }

        fn finish(&self) -> u64 {
            let tag = self.0.clone().sign();
            u64::from_le_bytes(*tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
        }
    }

    let mut hasher = HmacHasher(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key)));
    value.hash(&mut hasher);
    hasher.finish()
}

/// The first line of a record, which describes the inputs of the build.
#[derive(Serialize, Deserialize)]
pub struct RecordHeader {
    pub application: PathBuf,
    pub environment: String,
    /// A revision of the store at which the values were current.
    pub revision: i64,
    pub inputs: InputFiles,
    pub versions: InputVersions,
    /// The command-line PHP.
    pub php: String,
    /// The number of earlier builds of the same content, which have all failed.
    pub failures: u32,
}

impl RecordHeader {
    /// Returns whether the application still has the files from which it was built.
    pub fn is_current(&self) -> bool {
        self.inputs.read_versions() == Some(self.versions)
    }

    /// Returns whether the record can still serve: the application's files are unchanged, except perhaps for the dotenv
    /// file. The record is then the fallback if an edit has broken that file.
    pub fn is_usable(&self) -> bool {
        let current = self.inputs.read_versions();
        current.is_some_and(|current| current.equals_except_dotenv(self.versions))
    }
}

/// How a build has ended. A worker that cannot use a built configuration appends a failure, so the last outcome counts.
#[derive(Serialize, Deserialize)]
pub enum BuildOutcome {
    /// The configuration, encrypted with the environment's key. The encryption is bound to the record's name, so it
    /// cannot be copied into another record.
    Built(String),
    /// The reason, and the start of the builder's output without the values of variables.
    Failed(Error, String),
}

/// An open record.
pub struct BuildRecord {
    pub header: RecordHeader,
    /// The time since its last line was written.
    pub age: Duration,
    /// The lines after the header.
    rest: BufReader<std::io::Take<File>>,
}

impl BuildRecord {
    /// Reads the header. Returns `None` unless this is a regular file with a complete one.
    pub fn read(file: File) -> Option<BuildRecord> {
        let metadata = file.metadata().ok()?;
        if !metadata.is_file() {
            return None;
        }
        let changed = metadata.modified().ok()?;

        let mut rest = BufReader::new(file.take(MAX_RECORD_BYTES));
        let mut line = String::new();
        rest.read_line(&mut line).ok()?;
        Some(BuildRecord {
            header: serde_json::from_str(&line).ok()?,
            // If the clock was set back, the file seems to come from the future. That distance counts as its age, so
            // that a retry does not wait for the clock to catch up.
            age: changed.elapsed().unwrap_or_else(|in_future| in_future.duration()),
            rest,
        })
    }

    /// Returns how the build has ended, or `None` while it runs.
    ///
    /// `is_building` says whether the build's lock was held. The caller must test that before this call reads the file.
    /// In the other order, a build that ends between the two steps would look interrupted.
    pub fn read_outcome(&mut self, is_building: bool) -> Option<BuildOutcome> {
        let lines = self.rest.by_ref().split(b'\n').map_while(|line| line.ok());
        let last_outcome = lines.filter_map(|line| serde_json::from_slice(&line).ok()).last();
        // A build that no longer runs and has left no outcome was interrupted.
        if last_outcome.is_none() && !is_building {
            let error = Error::Interrupted(self.header.php.clone());
            return Some(BuildOutcome::Failed(error, String::new()));
        }
        last_outcome
    }
}

/// Appends a header or an outcome.
pub fn append_line(mut record: &File, line: &impl Serialize) -> Result {
    let mut bytes = serde_json::to_vec(line).map_err(to_system_error("describe the build"))?;
    bytes.push(b'\n');
    record
        .write_all(&bytes)
        .map_err(to_system_error("write to /dev/shm"))
}
