//! Counts the messages of streaming calls as their bodies pass.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_http::observe_body;
use tonic::Code;
use tonic::body::Body;

use super::calls::{Calls, Running, code_in};
use crate::framing::Messages;

/// Wraps the body of a streaming request.
pub(super) fn received(body: Body, calls: Arc<Calls>, at: usize) -> Body {
    let mut messages = Messages::default();
    Body::new(observe_body(body, move |frame| {
        if let Some(Ok(frame)) = frame
            && let Some(data) = frame.data_ref()
        {
            calls.count_received(at, messages.pass(data));
        }
    }))
}

/// Wraps the body of a streaming response. The call is counted as finished when the body ends.
pub(super) fn sent(body: Body, running: Running) -> Body {
    let (mut messages, mut running) = (Messages::default(), Some(running));
    Body::new(observe_body(body, move |frame| {
        let code = match frame {
            Some(Ok(frame)) => {
                if let Some((data, running)) = frame.data_ref().zip(running.as_ref()) {
                    running.counts().sent.fetch_add(messages.pass(data), Relaxed);
                }
                frame.trailers_ref().and_then(code_in)
            }
            Some(Err(status)) => Some(status.code()),
            None => Some(Code::Unknown),
        };
        if let Some(code) = code
            && let Some(running) = running.take()
        {
            running.end(code);
        }
    }))
}
