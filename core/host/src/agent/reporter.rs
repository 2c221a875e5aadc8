//! Reports the host's revision to a member.
//!
//! A write causes no report unless a client waits for it, so the cost does not depend on the write rate. While a
//! release runs, the host reports its counts at least every second.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::fleet::{REPORT_INTERVAL, ReportStream};
use cfgstore_client::{Client, ErrorKind};
use cfgstore_link_values::ValuesId;
use cfgstore_link_values::notes::Notes;
use cfgstore_proto::cfgstore::v1::HostReport;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::remote_source::Shared;
use super::rights::Standing;
use crate::host::mirror::Mirror;
use crate::host::report::HostIdentity;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long the first report may delay the start, and the last one the shutdown of a host.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// A running [`Reporter`].
pub(super) struct Reporting {
    attempted: Arc<Notify>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Reporting {
    /// Waits briefly for the first report, so that the members know a host before it serves.
    pub async fn announced(&self) {
        let _ = timeout(MAX_DELAY, self.attempted.notified()).await;
    }

    /// Announces the shutdown, so that clients do not wait for this host.
    pub async fn finish(self) {
        drop(self.stop);
        let of_container = Notes::of_container().remaining_shutdown_time();
        let ended = timeout(MAX_DELAY.max(of_container.unwrap_or_default()), self.task).await;
        if ended.is_err() && of_container.is_some() {
            tracing::warn!(
                "no member has confirmed that this container stops; if `cfgctl env status` waits for it, run `cfgctl cluster remove NAME`"
            );
        }
    }
}

/// How far the members know this process.
#[derive(Default)]
struct Contact {
    stream: Option<ReportStream>,
    /// Whether one of them may have recorded a report.
    may_be_listed: bool,
}

pub(super) struct Reporter {
    pub client: Client,
    pub identity: HostIdentity,
    pub mirror: Mirror,
    pub shared: Shared,
}

impl Reporter {
    pub fn start(self, runtime: &Handle) -> Reporting {
        let (stop, stopped) = oneshot::channel();
        let attempted = Arc::new(Notify::new());
        Reporting {
            task: runtime.spawn(self.run(attempted.clone(), stopped)),
            attempted,
            stop,
        }
    }

    async fn run(self, attempted: Arc<Notify>, stopped: oneshot::Receiver<()>) {
        let mut contact = Contact::default();
        tokio::select! {
            () = self.stay_connected(&mut contact, &attempted) => {}
            _ = stopped => {}
        }
        self.mirror.counted().await;
        self.sign_off(contact).await;
    }

    /// A container does not return, so without its last report it would look crashed until the cluster forgets it.
    async fn sign_off(&self, contact: Contact) {
        let notes = Notes::of_container();
        let last = || HostReport {
            stopped: true,
            failed_worker: notes.failed_worker_values().map_or(0, ValuesId::pack),
            left_worker: notes.exited_worker_values().map_or(0, ValuesId::pack),
            pools: Vec::new(),
            ..self.report()
        };
        if let Some(stream) = contact.stream
            && timeout(MAX_DELAY, stream.finish(last())).await == Ok(true)
        {
            return;
        }

        // Its member is restarting or overloaded, or the host has just begun.
        let outlasts_outage = contact.may_be_listed && notes.remaining_shutdown_time().is_some();
        let may_succeed = || match self.shared.standing.get() {
            Standing::Admitted(_) => true,
            Standing::Unknown | Standing::Unreachable(..) => outlasts_outage,
            Standing::Refused(_) => false,
        };
        while may_succeed() {
            match ReportStream::open(&self.client, last).await {
                Err(error) if outlasts_outage && !is_refusal(error.kind) => sleep(RETRY_DELAY).await,
                _ => return,
            }
        }
    }

    async fn stay_connected(&self, contact: &mut Contact, attempted: &Notify) {
        let (mut standing, mut news) = (self.shared.standing.watch(), self.mirror.news());
        // Without this condition, a refused agent would cause further logins.
        while standing
            .wait_until(|now| matches!(now, Standing::Admitted(_)))
            .await
            .is_some()
        {
            contact.may_be_listed = true;
            let opened = ReportStream::open(&self.client, || self.report()).await;
            attempted.notify_one();
            let mut delay = RETRY_DELAY;
            match opened {
                Ok(opened) => {
                    self.keep_reporting(contact.stream.insert(opened), &mut news)
                        .await
                }
                // etcd tracks no hosts, but cfgstore may replace it later.
                Err(error) if error.kind == ErrorKind::Unsupported => {
                    contact.may_be_listed = false;
                    delay = REPORT_INTERVAL;
                }
                Err(error) => tracing::debug!(%error, "the host's revision was not reported"),
            }
            contact.stream = None;
            sleep(delay).await;
        }
    }

    /// Returns when the stream ends.
    async fn keep_reporting(&self, stream: &mut ReportStream, news: &mut watch::Receiver<()>) {
        // The lowest and the highest revision that a client still waits for.
        let mut awaited: Option<(i64, i64)> = None;
        let mut due = std::pin::pin!(sleep(REPORT_INTERVAL));
        loop {
            let lowest = awaited.map(|(lowest, _)| lowest);
            tokio::select! {
                prompt = stream.prompt() => {
                    let Some(revision) = prompt else { return };
                    awaited = Some((lowest.unwrap_or(revision), revision));
                    if self.mirror.revision() < revision {
                        self.shared.catch_up.notify_one();
                    }
                    continue;
                }
                () = self.mirror.reached(lowest.unwrap_or(0)), if lowest.is_some() => {
                    let highest = awaited.map_or(0, |(_, highest)| highest);
                    awaited = (self.mirror.revision() < highest).then_some((highest, highest));
                }
                Ok(()) = news.changed() => {}
                () = &mut due => {}
            }
            due.set(sleep(REPORT_INTERVAL));
            stream.send(self.report()).await;
        }
    }

    fn report(&self) -> HostReport {
        self.identity.report(&self.mirror)
    }
}

fn is_refusal(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::Denied | ErrorKind::Unauthenticated | ErrorKind::Unsupported
    )
}
