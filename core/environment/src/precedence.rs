//! The ranks of the places from which a variable is imported into an environment.
//!
//! An application may assign one variable in several dotenv files. As in its framework, a higher rank overrides a lower
//! one. The store keeps these numbers from one import to the next.

/// `.env.dist` and `.env.example`.
pub const SAMPLE: u32 = 0;
/// Symfony's `.env`, which is committed with values for development.
pub const DEFAULTS: u32 = 5;
/// Any other `.env`.
pub const DOTENV: u32 = 10;
/// `.env.local`.
pub const LOCAL: u32 = 20;
/// A file such as `.env.prod`, which Symfony projects commit.
pub const APP_ENV_FILE: u32 = 30;
/// A file such as `.env.prod.local`, or one with any other name.
pub const OTHER_FILE: u32 = 40;
/// `.env.local.php`, which `composer dump-env` writes.
pub const DUMP: u32 = 50;
/// A value that outranks those of all files.
pub const ABOVE_FILES: u32 = 60;
