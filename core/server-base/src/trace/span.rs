//! The span of a running call. The serving thread only records facts, which the export thread encodes.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use cfgstore_client::trace::TraceContext;
use cfgstore_common::IgnorePoison;
use hyper::Uri;
use tonic::Code;

use super::method::Method;
use super::queue::Queue;

/// A call can propose many commands, and each adds events.
const MAX_EVENTS: usize = 12;

/// The longest DNS name. The client chooses the host in a request.
const MAX_HOST_BYTES: usize = 253;

/// The facts about one call.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub method: Arc<Method>,
    pub context: TraceContext,
    pub parent_id: Option<u64>,
    pub start_time: SystemTime,
    pub started: Instant,
    pub duration: Duration,
    pub code: Code,
    pub revision: Option<i64>,
    pub host: Option<Arc<str>>,
    pub port: Option<u16>,
    pub events: Events,
}

/// The events of one span. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Events(Arc<Mutex<Vec<(&'static str, Instant)>>>);

impl Events {
    pub fn add(&self, name: &'static str, time: Instant) {
        let mut events = self.0.lock().ignore_poison();
        if events.len() < MAX_EVENTS {
            events.push((name, time));
        }
    }

    pub fn to_vec(&self) -> Vec<(&'static str, Instant)> {
        self.0.lock().ignore_poison().clone()
    }
}

/// A span that has not ended. If it is dropped, its call counts as cancelled.
#[derive(Debug)]
pub(super) struct Span {
    pub record: Record,
    queue: Arc<Queue>,
}

impl Span {
    pub fn start(method: Arc<Method>, parent: Option<&TraceContext>, queue: Arc<Queue>) -> Span {
        let span_id = rand::random::<u64>().max(1);
        let mut context = match parent {
            Some(parent) => parent.clone(),
            None => TraceContext::sampled(rand::random::<u128>().max(1), span_id),
        };
        context.span_id = span_id;
        let record = Record {
            method,
            context,
            parent_id: parent.map(|parent| parent.span_id),
            start_time: SystemTime::now(),
            started: Instant::now(),
            duration: Duration::ZERO,
            code: Code::Cancelled,
            revision: None,
            host: None,
            port: None,
            events: Events::default(),
        };
        Span { record, queue }
    }

    pub fn set_server(&mut self, url: &Uri) {
        let host = url.host().filter(|host| host.len() <= MAX_HOST_BYTES);
        self.record.host = host.map(|host| host.trim_matches(['[', ']']).into());
        self.record.port = url.port_u16();
    }

    pub fn end(mut self, code: Code) {
        self.record.code = code;
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        self.record.duration = self.record.started.elapsed();
        self.queue.push(self.record.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_events_of_a_span_are_bounded() {
        let events = Events::default();
        (0..100).for_each(|_| events.add("proposed", Instant::now()));
        assert_eq!(events.to_vec().len(), MAX_EVENTS);
    }
}
