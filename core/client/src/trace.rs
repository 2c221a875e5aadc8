//! The W3C trace context, with which a call becomes part of its caller's distributed trace.
//!
//! Each thread has a current context, which its calls send as metadata. The servers create the spans.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;

use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

/// Name of the header with the trace id and the id of the calling span.
pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// Name of the header with the data of tracing vendors.
pub const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The length of `tracestate` that the standard asks every participant to pass on.
const MAX_STATE_BYTES: usize = 512;

const SAMPLED: u8 = 1;

thread_local! {
    static CURRENT: RefCell<Option<TraceContext>> = const { RefCell::new(None) };
}

/// Identifies a span of a distributed trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The id of the trace, which must not be zero.
    pub trace_id: u128,
    /// The id of the span, which must not be zero.
    pub span_id: u64,
    flags: u8,
    state: Option<Arc<str>>,
}

impl TraceContext {
    /// Returns the context of a span that is recorded.
    pub fn sampled(trace_id: u128, span_id: u64) -> TraceContext {
        TraceContext {
            trace_id,
            span_id,
            flags: SAMPLED,
            state: None,
        }
    }

    /// Parses the values of the two headers. Returns `None` if `traceparent` is invalid. An invalid
    /// `tracestate` is ignored, and one of more than 512 bytes loses its last entries.
    pub fn parse(traceparent: &[u8], tracestate: &[u8]) -> Option<TraceContext> {
        let mut fields = traceparent.trim_ascii().split(|&byte| byte == b'-');
        let mut next = |digits| hexadecimal(fields.next().filter(|field| field.len() == digits)?);
        let (version, trace_id, span_id, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        // Later versions may append fields.
        let is_known = version != 0xff && (version > 0 || fields.next().is_none());
        (is_known && trace_id != 0 && span_id != 0).then(|| TraceContext {
            trace_id,
            span_id: span_id as u64,
            flags: flags as u8,
            state: bounded_state(tracestate).map(Arc::from),
        })
    }

    /// Returns the context in the headers of a request.
    pub fn from_headers(headers: &HeaderMap) -> Option<TraceContext> {
        let parent = headers.get(TRACEPARENT)?;
        let states: Vec<_> = headers
            .get_all(TRACESTATE)
            .iter()
            .map(HeaderValue::as_bytes)
            .collect();
        TraceContext::parse(parent.as_bytes(), &states.join(&b','))
    }

    /// Returns whether the caller records the trace.
    pub fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// Returns the value of `tracestate`, which may be empty.
    pub fn state(&self) -> &str {
        self.state.as_deref().unwrap_or_default()
    }

    pub(crate) fn add_to(&self, headers: &mut HeaderMap) {
        let parent = format!(
            "00-{:032x}-{:016x}-{:02x}",
            self.trace_id, self.span_id, self.flags
        );
        for (name, text) in [(TRACEPARENT, parent.as_str()), (TRACESTATE, self.state())] {
            match HeaderValue::from_str(text) {
                Ok(value) if !value.is_empty() => headers.insert(name, value),
                _ => headers.remove(name),
            };
        }
    }
}

fn hexadecimal(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, digit| match digit {
        b'0'..=b'9' => Some((number << 4) | u128::from(digit - b'0')),
        b'a'..=b'f' => Some((number << 4) | u128::from(digit - b'a' + 10)),
        _ => None,
    })
}

fn bounded_state(mut state: &[u8]) -> Option<&str> {
    if state.len() > MAX_STATE_BYTES {
        state = &state[..state[..=MAX_STATE_BYTES].iter().rposition(|&byte| byte == b',')?];
    }
    let state = str::from_utf8(state.trim_ascii()).ok()?;
    (!state.is_empty() && state.bytes().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))).then_some(state)
}

/// Returns the context of this thread.
pub fn current() -> Option<TraceContext> {
    // A C program may make calls while it exits, after the thread's variables were destroyed.
    CURRENT.try_with(|current| current.borrow().clone()).ok()?
}

/// Sets the context of this thread, and returns the previous one.
pub fn replace(context: Option<TraceContext>) -> Option<TraceContext> {
    CURRENT.try_with(|current| current.replace(context)).ok()?
}

/// Runs blocking calls in a context.
pub fn within<T>(context: Option<TraceContext>, body: impl FnOnce() -> T) -> T {
    struct Restore(Option<TraceContext>);
    impl Drop for Restore {
        fn drop(&mut self) {
            replace(self.0.take());
        }
    }
    let _restore = Restore(replace(context));
    body()
}

/// Runs asynchronous calls in a context. Other tasks, such as the renewal of a lease, are not affected.
pub async fn scope<F: Future>(context: Option<TraceContext>, future: F) -> F::Output {
    let mut future = pin!(future);
    std::future::poll_fn(|cx| within(context.clone(), || future.as_mut().poll(cx))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-03";

    #[test]
    fn headers_are_passed_on() {
        let mut headers = HeaderMap::new();
        headers.append(TRACEPARENT, PARENT.parse().unwrap());
        headers.append(TRACESTATE, "a=1".parse().unwrap());
        headers.append(TRACESTATE, "b=2".parse().unwrap());
        TraceContext::from_headers(&headers).unwrap().add_to(&mut headers);
        assert_eq!(headers.values().collect::<Vec<_>>(), [PARENT, "a=1,b=2"]);
        TraceContext::sampled(1, 2).add_to(&mut headers);
        assert!(
            !headers.contains_key(TRACESTATE),
            "the state belongs to another trace"
        );
    }

    #[test]
    fn only_a_valid_parent_is_accepted() {
        let parse = |parent: &str| TraceContext::parse(parent.as_bytes(), b"");
        assert!(!parse(&PARENT.replace("-03", "-02")).unwrap().is_sampled());
        assert!(parse(&format!("01{}-later", &PARENT[2..])).unwrap().is_sampled());
        for invalid in [
            String::new(),
            PARENT[..54].to_owned(),
            PARENT.to_uppercase(),
            PARENT.replace("-0a", "-+a"),
            format!("{PARENT}-later"),
            format!("ff{}", &PARENT[2..]),
            format!("00-{:032}-{:016}-01", 0, 1),
            format!("00-{:032}-{:016}-01", 1, 0),
        ] {
            assert_eq!(parse(&invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_state_is_bounded_and_printable() {
        let longest = format!("a={}", "x".repeat(510));
        assert_eq!(
            bounded_state(format!("{longest},b=2").as_bytes()),
            Some(&*longest)
        );
        assert_eq!(bounded_state(format!("{longest}x").as_bytes()), None);
        assert_eq!(bounded_state(b"a=1\r\nb: 2"), None);
    }

    #[tokio::test]
    async fn a_scope_does_not_affect_other_tasks() {
        let context = Some(TraceContext::sampled(1, 2));
        let both = async { (tokio::spawn(async { current() }).await.unwrap(), current()) };
        assert_eq!(scope(context.clone(), both).await, (None, context));
        assert_eq!(current(), None);
    }
}
