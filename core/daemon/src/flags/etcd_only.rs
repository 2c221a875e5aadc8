//! Flags of etcd 3.4 to 3.7 that cfgstored does not implement.
//!
//! Flags that only tune etcd's internals are accepted with a warning. Flags that request a missing feature
//! are rejected, because the operator would rely on it.

use cfgstore_server_base::start_error::StartError;
use clap::{Arg, ArgAction, ArgMatches, Command};

/// Flags that tune something that cfgstored lacks or manages automatically.
const WITHOUT_EFFECT: &[&str] = &[
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    // etcd's JSON gateway presents this certificate to its own gRPC server.
    "client-cert-file",
    "client-key-file",
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "compact-hash-check-enabled",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "debug",
    "disable-log-sampling",
    "discovery-fallback",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "downgrade-check-time",
    "enable-lease-checkpoint",
    "enable-lease-checkpoint-persist",
    "enable-pprof",
    "feature-gates",
    "force",
    "grpc-keepalive-min-time",
    "initial-corrupt-check",
    "initial-election-tick-advance",
    "log-package-levels",
    "log-rotation-config-json",
    "max-result-buffer",
    "max-retry-attempts",
    "max-snapshots",
    "max-wals",
    "memory-mlock",
    "peer-election-timeout",
    "peer-heartbeat-interval",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
    "retry-interval",
    "snapshot",
    "snapshot-catchup-entries",
    "stop-grpc-service-on-defrag",
    "txn-mode-write-with-shared-buffer",
    "v",
    "v2-deprecation",
    "vv",
    "warning-apply-duration",
    "warning-unary-request-duration",
];

const NO_OLD_DISCOVERY: &str = "only etcd's v3 discovery is supported: use --discovery-endpoints and --discovery-token, or list the members with --initial-cluster";
const NO_V2: &str = "etcd's v2 API is not served";

/// Flags that request a missing feature. Each entry has the name, a harmless value (see [`is_harmless`]) and
/// the error message.
const NOT_SUPPORTED: &[(&str, &str, &str)] = &[
    ("config", "", "etcd ignores it: use --config-file"),
    ("discovery", "", NO_OLD_DISCOVERY),
    ("discovery-proxy", "", NO_OLD_DISCOVERY),
    ("discovery-srv", "", NO_OLD_DISCOVERY),
    ("discovery-srv-name", "", NO_OLD_DISCOVERY),
    (
        "enable-grpc-gateway",
        "true",
        "the JSON gateway is always served; --listen-client-http-urls gives it addresses of its own",
    ),
    (
        "enable-log-rotation",
        "",
        "logs go to stderr or stdout; let the program that reads them rotate its files",
    ),
    ("enable-v2", "", NO_V2),
    ("enable-v2v3", "", NO_V2),
    (
        "pre-vote",
        "true",
        "elections always begin with a pre-vote; leave the flag out",
    ),
    ("proxy", "off", NO_V2),
    ("socket-reuse-address", "", "it is not supported by this version"),
    ("socket-reuse-port", "", "it is not supported by this version"),
    (
        "unsafe-no-fsync",
        "",
        "every write is synced to disk before it is acknowledged",
    ),
    (
        "wal-dir",
        "",
        "the log is stored in the data directory; mount or link its wal subdirectory instead",
    ),
];

/// Returns whether a value requests no missing feature. `false` is harmless unless the flag is on by default.
fn is_harmless(value: &str, harmless: &str) -> bool {
    value.is_empty() || value == harmless || (value == "false" && harmless != "true")
}

/// Registers the flags as hidden arguments, to distinguish them from typos.
pub(super) fn add_to(command: Command) -> Command {
    let refused = NOT_SUPPORTED.iter().map(|(name, _, _)| *name);
    let names = WITHOUT_EFFECT.iter().copied().chain(refused);
    names.fold(command, |command, name| {
        let argument = Arg::new(name)
            .long(name)
            .hide(true)
            .action(ArgAction::Set)
            .num_args(0..=1)
            .default_missing_value("true");
        // Go treats one dash and two dashes alike.
        let letter = name.chars().next().filter(|_| name.len() == 1);
        command.arg(match letter {
            Some(letter) => argument.short(letter),
            None => argument,
        })
    })
}

/// Rejects unsupported flags, and returns the flags that were accepted without effect.
pub(super) fn check(matches: &ArgMatches) -> Result<Vec<&'static str>, StartError> {
    let value = |name: &str| matches.get_one::<String>(name).map(String::as_str);
    for (name, harmless, reason) in NOT_SUPPORTED {
        if value(name).is_some_and(|value| !is_harmless(value, harmless)) {
            return Err(StartError::config(name, *reason));
        }
    }
    let given = WITHOUT_EFFECT.iter().filter(|name| value(name).is_some());
    Ok(given.copied().collect())
}
