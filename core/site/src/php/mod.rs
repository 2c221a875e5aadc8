//! Finds and probes this host's PHP: the command line, php-fpm's pools, Apache and FrankenPHP.

pub mod nginx;
pub mod pools;
mod program;
pub mod service;

pub mod jobs;
pub mod mentions;

mod extension;
mod finding;
pub mod probe;

mod server;

mod fpm;

mod host;

mod runtime;

pub mod opcache;
pub mod other_servers;
mod script;

pub(crate) use extension::LoadedExtension;
pub(crate) use finding::version_obstacle;
pub use finding::{LinkObstacle, PhpFinding, ProbeObstacle};
pub(crate) use host::has_apache_module;
pub use host::{HostPhp, PhpScope, uses_default_links_file};
pub use pools::PoolsError;
pub use program::{HIDDEN_PASSWORD, Setting, StoreProgram};
pub use runtime::{PhpRuntime, PoolOfServer};
pub use script::{Script, ScriptError};
pub use server::{Pool, Server};
