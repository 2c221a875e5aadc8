//! The stream on which an agent reports to a member.

use std::time::Duration;

use cfgstore_proto::cfgstore::v1::hosts_client::HostsClient;
use cfgstore_proto::cfgstore::v1::{HostReport, ReportPrompt};
use futures_util::stream::{self, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Streaming};

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, on, request_requiring_leader};
use crate::transport::connection::Connection;

/// The longest time between two reports of a healthy agent.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// An open stream to one member.
pub struct ReportStream {
    reports: mpsc::Sender<HostReport>,
    prompts: Streaming<ReportPrompt>,
}

impl ReportStream {
    /// Opens a stream, and returns once a member has recorded the report that `first` builds.
    pub async fn open(client: &Client, first: impl Fn() -> HostReport) -> Result<ReportStream> {
        let open = |connection: Connection| {
            let (reports, later) = mpsc::channel(1);
            // A member without a leader does not learn the revisions that clients wait for.
            let request = request_requiring_leader(stream::iter([first()]).chain(ReceiverStream::new(later)));
            async move {
                let prompts = on!(HostsClient, connection).report(request).await?.into_inner();
                Ok(Response::new(ReportStream { reports, prompts }))
            }
        };
        client.call(Call::read("host report", b""), open).await
    }

    /// Queues a report. If the stream has ended, [`ReportStream::prompt`] shows that.
    pub async fn send(&mut self, report: HostReport) {
        let _ = self.reports.send(report).await;
    }

    /// Sends the last report, and returns whether the member has recorded it.
    pub async fn finish(mut self, last: HostReport) -> bool {
        self.send(last).await;
        // The member ends the stream without an error only after that report.
        loop {
            match self.prompts.message().await {
                Ok(Some(_)) => {}
                end => return end.is_ok(),
            }
        }
    }

    /// Returns the next revision that a client waits for, or `None` if the stream has ended. Cancel-safe.
    pub async fn prompt(&mut self) -> Option<i64> {
        Some(self.prompts.message().await.ok()??.revision)
    }
}
