//! Reaches a server whose name has several addresses, of which some may be dead.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;

/// Calls `open` for one address after the other, and returns the first success, or else the last error. Without
/// addresses, it returns `None`. The caller limits the time.
///
/// The next attempt begins when one fails, or after `head_start`. The earlier ones go on meanwhile, so a silent address
/// costs little time, and a slow one is not given up (RFC 8305). `open` must therefore send nothing that has an effect.
pub async fn try_each<T, E, F: Future<Output = Result<T, E>>>(
    addresses: &[SocketAddr],
    head_start: Duration,
    open: impl Fn(SocketAddr) -> F,
) -> Option<Result<T, E>> {
    let mut untried = addresses.iter();
    let mut attempts = FuturesUnordered::new();
    let mut last = None;
    loop {
        if let Some(address) = untried.next() {
            attempts.push(open(*address));
        }
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some(Ok(opened)) => return Some(Ok(opened)),
                Some(Err(error)) => last = Some(Err(error)),
                None => return last,
            },
            () = sleep(head_start), if !untried.as_slice().is_empty() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const NEVER: u64 = 1_000;

    /// Each address takes some seconds, and then succeeds or fails. Returns the position of the one that decides, and
    /// the seconds on the paused clock.
    async fn outcome(servers: &[(u64, bool)]) -> (Option<Result<u16, u16>>, u64) {
        let ports = (0_u16..).take(servers.len());
        let addresses = Vec::from_iter(ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port))));
        let open = |address: SocketAddr| async move {
            let port = address.port();
            let (secs, is_up) = servers[usize::from(port)];
            sleep(Duration::from_secs(secs)).await;
            if is_up { Ok(port) } else { Err(port) }
        };
        let start = Instant::now();
        let result = try_each(&addresses, Duration::from_secs(2), open).await;
        (result, start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_address_that_answers_is_used() {
        assert_eq!(outcome(&[(1, true), (0, true)]).await, (Some(Ok(0)), 1));
        assert_eq!(outcome(&[(0, false), (0, true)]).await, (Some(Ok(1)), 0));
        let third = [(NEVER, true), (NEVER, true), (1, true)];
        assert_eq!(outcome(&third).await, (Some(Ok(2)), 5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_address_is_not_given_up() {
        let servers = [(9, true), (0, false), (NEVER, true)];
        assert_eq!(outcome(&servers).await, (Some(Ok(0)), 9));
    }

    #[tokio::test(start_paused = true)]
    async fn it_fails_once_all_addresses_have_failed() {
        assert_eq!(outcome(&[(5, false), (0, false)]).await, (Some(Err(0)), 5));
        assert_eq!(outcome(&[]).await, (None, 0));
    }
}
