//! The codes of findings and the details of errors by which another crate decides. Any other code is written where its
//! finding is worded. Members of different versions exchange these words, so a released one cannot be changed.

/// A member is stalled, because its disk is full.
pub const DISK_FULL: &str = "disk_full";
/// A member is stalled for another reason.
pub const STALLED: &str = "stalled";
/// No member copies its backups to another machine.
pub const LOCAL_BACKUPS: &str = "local_backups";
/// The store's master key does not seal whole backups, because nobody has shown a copy of it.
pub const UNSEALED_BACKUPS: &str = "unsealed_backups";
/// A single host takes backups, and has no master key yet that could seal them.
pub const NO_MASTER_KEY: &str = "no_master_key";
/// Both the files of an import and the store have changed a variable. It is a detail of the error `KEY_CHANGED`.
pub const IMPORT_CONFLICT: &str = "import_conflict";
