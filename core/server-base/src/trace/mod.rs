//! Distributed tracing: each sampled call becomes a span below the span of its caller.
//!
//! The trace context of a [`call`] decides whether it has a [`span`]. While the call runs, its context is the
//! current one of the client core, so an agent's calls to the members and the log lines carry it. Finished
//! spans wait in a [`queue`] for the collector.
//!
//! A span never contains a key, a value, a user or an error message.

mod call;
mod messages;
mod method;
mod queue;
mod span;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use cfgstore_client::trace::{self, TraceContext};

pub use messages::SpanKind;
use method::Method;
use queue::Queue;
use span::{Events, Span};

use crate::otlp::OtlpConfig;

tokio::task_local! {
    /// The events of the running call, if it has a span.
    static EVENTS: Option<Events>;
}

/// Creates the spans of one member or agent.
#[derive(Clone, Debug)]
pub struct Tracer(Option<Arc<Recorder>>);

/// The state of a tracer that has a collector.
#[derive(Debug)]
struct Recorder {
    methods: HashMap<String, Arc<Method>>,
    traces_per_million: u32,
    queue: Arc<Queue>,
}

impl Tracer {
    /// Starts the export thread if `config` has a collector for spans.
    pub fn start(config: &OtlpConfig, kind: SpanKind) -> Tracer {
        Tracer(config.traces.clone().map(|collector| {
            Arc::new(Recorder {
                methods: Method::by_path(),
                traces_per_million: config.traces_per_million,
                queue: Arc::new(Queue::start(collector, kind)),
            })
        }))
    }

    /// Sends the finished spans. An unresponsive collector delays this only briefly.
    pub async fn flush(&self) {
        if let Some(recorder) = &self.0 {
            recorder.queue.flush().await;
        }
    }

    /// Starts the span of a call if it is sampled. Unknown paths have none, so a client cannot invent names.
    fn span(&self, path: &str, parent: Option<&TraceContext>) -> Option<Span> {
        let recorder = self.0.as_ref()?;
        let is_sampled = match (parent, recorder.traces_per_million) {
            (Some(parent), _) => parent.is_sampled(),
            (None, 0) => false,
            (None, rate) => rand::random_range(0..1_000_000) < rate,
        };
        if !is_sampled {
            return None;
        }
        let method = recorder.methods.get(path)?.clone();
        Some(Span::start(method, parent, recorder.queue.clone()))
    }
}

/// Adds an event to the span of the running call. `time` is called only if there is such a span.
pub fn event(name: &'static str, time: impl FnOnce() -> Instant) {
    if let Some(events) = current_events() {
        events.add(name, time());
    }
}

/// Makes `future` a part of the running call, even if it runs in another task.
pub fn inherit<F: Future>(future: F) -> impl Future<Output = F::Output> {
    // An `async fn` stores its argument twice, and these futures are large.
    scope(trace::current(), current_events(), Box::pin(future))
}

fn current_events() -> Option<Events> {
    EVENTS.try_with(Clone::clone).ok()?
}

fn scope<F: Future>(
    context: Option<TraceContext>,
    events: Option<Events>,
    future: F,
) -> impl Future<Output = F::Output> {
    EVENTS.scope(events, trace::scope(context, future))
}
