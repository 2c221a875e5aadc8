//! Caches a linked Laravel application's configuration in memory, for the link option `cache-config`.
//!
//! Laravel's own cache would freeze the variables, and write the secrets to disk. Here the application's `config:cache`
//! runs once for each set of values instead. Each result is a *record*, an encrypted file in `/dev/shm`.
//!
//! 1. A deployment's `config:cache` leaves an empty [marker file](MARKER_FILE). Without one, nothing is cached.
//! 2. A web worker that lacks the configuration calls [`ConfigurationLookup::get_or_start_build`]. If no record has
//!    it, the request runs uncached, and the worker creates the record and starts a *supervisor*.
//! 3. [`run_supervisor`] runs the *builder*, which is `php artisan config:cache` with the request's variables and the
//!    pool's settings. It encrypts the result, and appends it to the record.
//! 4. Each worker reads the record once, and then serves the configuration from its own memory.
//!
//! Both processes are the command-line PHP, in which the extension finds its [`BuildRole`]. So a PHP that cannot load
//! the extension runs none of the application's code. The kernel holds all locks, so any process may be killed at any
//! time.
//!
//! The extension owns whatever touches PHP's engine, and `cfgctl` reads the records through [`CacheReports`].
//!
//! `folder.rs` has the limits. The result never passes through opcache, which would leak it to other pools and to its
//! file cache.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod error;
mod inputs;
mod pool;
mod record;

mod folder;
mod job;

mod builder;
mod report;
mod supervisor;
mod wanted;
mod wording;

pub use error::Error;
pub use folder::{remove_application_records, remove_canary_records, remove_records_of_all_users};
pub use inputs::{InputFiles, InputVersions, MARKER_FILE, write_marker_file};
pub use job::{BuildRole, BuilderInput};
pub use pool::Pool;
pub use report::{CacheReport, CacheReports, CacheState};
pub use supervisor::run_supervisor;
pub use wanted::{BuiltConfiguration, ConfigurationLookup, RequestValues};
