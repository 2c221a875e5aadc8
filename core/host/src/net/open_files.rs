//! Derives the connection limit from the limit on open files.

use crate::net::slots::MAX_EXTRA_CONNECTIONS;

use cfgstore_server_base::sys;

/// Descriptors reserved for the log, snapshots, the checkpoint, the mirror and peer connections. A member
/// cannot run without them, so clients never get them.
const RESERVE: u64 = 256;
const WARN_BELOW_CONNECTIONS: usize = 1_000;

/// Returns the connection limit for each of the two socket kinds: `allowed`, or less if the limit on open
/// files requires it.
pub(crate) fn max_connections(allowed: usize) -> usize {
    let limit = sys::max_open_files();
    let connections = within(allowed, limit);
    if connections < allowed.min(WARN_BELOW_CONNECTIONS) {
        tracing::warn!(
            connections,
            open_files_limit = limit,
            "few clients can connect at once: raise the limit on open files (ulimit -Hn, or LimitNOFILE= of the unit)"
        );
    }
    connections
}

fn within(allowed: usize, limit: u64) -> usize {
    let reserve = RESERVE + 2 * MAX_EXTRA_CONNECTIONS as u64;
    let for_clients = limit - reserve.min(limit / 2);
    let each = usize::try_from(for_clients / 2).unwrap_or(usize::MAX);
    allowed.min(each.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_member() {
        assert_eq!(within(65_536, 1_048_576), 65_536);
        assert_eq!(within(65_536, 65_536), 32_592);
        assert_eq!(within(65_536, 1_024), 336);
        assert_eq!(within(2, 1_024), 2);
        assert_eq!((within(10, 256), within(10, 16), within(10, 0)), (10, 4, 1));
    }
}
