//! Connects log lines with traces.

use std::fmt;

use cfgstore_client::trace::{self, TraceContext};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Wraps a format that writes one JSON object per line, and adds the ids of the running call's trace and span.
#[derive(Debug)]
pub struct WithTraceIds<F>(pub F);

impl<F, S, N> FormatEvent<S, N> for WithTraceIds<F>
where
    F: FormatEvent<S, N>,
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        ctx: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Some(TraceContext {
            trace_id, span_id, ..
        }) = trace::current()
        else {
            return self.0.format_event(ctx, writer, event);
        };
        let mut line = String::new();
        self.0.format_event(ctx, Writer::new(&mut line), event)?;
        writer.write_str(line.strip_suffix("}\n").ok_or(fmt::Error)?)?;
        write!(
            writer,
            r#","trace_id":"{trace_id:032x}","span_id":"{span_id:016x}""#
        )?;
        // Datadog uses the lower 64 bits. They are a string, because many JSON parsers would round the number.
        writeln!(
            writer,
            r#","dd.trace_id":"{}","dd.span_id":"{span_id}"}}"#,
            trace_id as u64
        )
    }
}
