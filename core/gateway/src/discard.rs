//! Drains the body of a rejected request.
//!
//! Unread data would reset the connection or the stream, and the client might miss the error. curl 7.88, for
//! example, drops a complete HTTP/2 response that a reset follows.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use tonic::body::Body;

/// Maximum number of bytes drained from a rejected body.
const MAX_DISCARDED_BYTES: usize = 16 << 20;
/// Draining also stops after a pause of this length, or after [`DISCARD_TIMEOUT`] in total.
const DISCARD_PAUSE: Duration = Duration::from_secs(1);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads a body to its end, within limits.
pub async fn discard(body: &mut Body) {
    let mut discarded = 0;
    let discarding = async {
        while discarded <= MAX_DISCARDED_BYTES
            && let Ok(Some(Ok(frame))) = tokio::time::timeout(DISCARD_PAUSE, body.frame()).await
        {
            discarded += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    // The error response is sent in any case.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discarding).await;
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn draining_a_slow_body_times_out() {
        let drops = stream::unfold((), async |()| {
            tokio::time::sleep(DISCARD_PAUSE / 2).await;
            Some((Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"x"))), ()))
        });
        let began = tokio::time::Instant::now();
        discard(&mut Body::new(StreamBody::new(drops))).await;
        assert_eq!(began.elapsed(), DISCARD_TIMEOUT);
    }
}
