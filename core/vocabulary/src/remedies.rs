//! The remedies that both a member and `cfgctl` advise.

/// The remedy for a certificate that does not renew itself.
pub const RENEW: &str = "install a valid one, for example from `cfgctl tls init --renew --dir DIR` with --member or --client; no restart is needed";
/// Continues the message of a member that waits for `cfgctl auth init`.
pub const INIT_AUTH: &str =
    "run it there as root and without --endpoints, and then add the users of your programs";
/// The remedy for a stalled member.
pub const UNSTALL: &str =
    "check that member's disk, and the firewalls, MTU and bandwidth of its links to the others";
/// The remedy for a member whose disk is full.
pub const FREE_SPACE: &str = "free space on the disk of its data directory. It keeps room for a snapshot, so it stops before the disk is quite full";
