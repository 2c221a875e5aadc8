//! Keeps hosts known when their member fails or restarts.
//!
//! Each application host reports to one member, which keeps the reports in a table in memory. The *roster* is the
//! recent part of that table. A member saves it in a file, and sends it to the others as a *notice*, a message outside
//! the log. It includes what the member has received from others, so a new member learns everything.
//!
//! The roster has the reports of the last hour, and is sent and saved every 5 seconds and at a shutdown. A newly
//! connected agent is announced at once. A host is therefore unknown only if it has never reached a member, or if its
//! member crashed before announcing it.
//!
//! Reports that arrive through a roster can be up to 10 seconds old. A client that cannot ask a host's own member may
//! therefore count the host as lost up to 10 seconds too early.
//!
//! While a *release* tries out new values on some requests, a host also reports about 200 ms after a failed or slow
//! request, at most five times a second. Its member passes such reports on in one message every 100 ms, so that any
//! leader can judge. The same happens when a host gets its first PHP pool, and when it signs off.

use std::collections::HashSet;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, io};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_common::IgnorePoison;
use cfgstore_os::data_dir::HOSTS;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::runtime::ticks;
use cfgstore_server_base::workers::Workers;
use prost::Message;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Hosts;
use super::table::{MAX_AWAITED_AGE, MAX_HOSTS, ReceivedReport};

/// Limits the reports of a roster that include their pools and traffic, so that it fits into a notice.
const MAX_DETAILED_BYTES: usize = 4 << 20;
/// Limits the labels and the request counts of releases in the remaining reports, which are reduced to a summary.
const MAX_RELEASE_BYTES: usize = 4 << 20;
/// Limits the `usage` parts of those remaining reports, which say which values each host's processes run with.
const MAX_USAGE_BYTES: usize = 3 << 20;
/// Limits the notices that urgent reports can cause.
const MIN_NOTICE_INTERVAL: Duration = Duration::from_millis(100);
/// The time by which the last notice may delay a shutdown.
const LAST_NOTICE_TIMEOUT: Duration = Duration::from_millis(500);

/// The agents whose last reports should reach the other members before the next roster.
#[derive(Default)]
pub(super) struct UrgentReports {
    /// The user of each agent, and its *instance*, the number that identifies its process.
    agents: Mutex<HashSet<(Option<String>, u64)>>,
    added: Notify,
    /// Signals that a client of this member waits for the hosts of all members.
    pub local_waiter: Notify,
    /// Signals that a client of another member waits for them.
    remote_waiter: Notify,
}

impl UrgentReports {
    pub fn add(&self, user: Option<String>, instance: u64) {
        let mut agents = self.agents.lock().ignore_poison();
        if agents.len() < MAX_HOSTS {
            agents.insert((user, instance));
        }
        self.added.notify_one();
    }
}

/// The bytes that the reports of one notice have used so far, for each of the three limits.
#[derive(Default)]
struct NoticeBudget {
    detailed_bytes: usize,
    release_bytes: usize,
    usage_bytes: usize,
}

impl NoticeBudget {
    /// Returns the part of a report that goes into the notice. A recent report goes in whole while there is room.
    /// Otherwise it is reduced to its summary, plus those details whose own limits are not yet reached.
    fn trim_report(&mut self, entry: &ReceivedReport, now: Instant) -> pb::HostReport {
        // A report is recent unless the host has missed two in a row.
        if now - entry.received <= 2 * REPORT_INTERVAL && self.detailed_bytes < MAX_DETAILED_BYTES {
            self.detailed_bytes += entry.report.encoded_len();
            return entry.report.clone();
        }

        let mut report = entry.summary();
        if self.release_bytes < MAX_RELEASE_BYTES {
            let summary_bytes = report.encoded_len();
            report.labels.clone_from(&entry.report.labels);
            report.releases.clone_from(&entry.report.releases);
            self.release_bytes += report.encoded_len() - summary_bytes;
        }
        if self.usage_bytes < MAX_USAGE_BYTES {
            report.usage.clone_from(&entry.report.usage);
            report.container_name.clone_from(&entry.report.container_name);
            self.usage_bytes +=
                report.container_name.len() + report.usage.as_ref().map_or(0, Message::encoded_len);
        }
        report
    }
}

/// The content of the next notice.
enum NoticeContent {
    WholeRoster,
    /// Only the urgent reports, and with `with_own` also that of this member's own host.
    UrgentReports {
        with_own: bool,
    },
}

/// Sends, receives, saves and restores the roster. Encoding and files take time, so that work runs on a thread of its
/// own.
#[derive(Clone)]
struct Roster {
    hosts: Arc<Hosts>,
    worker: Workers,
}

/// Restores the roster and shares it. Ends soon after the server stops.
pub(super) async fn exchange_rosters(hosts: Arc<Hosts>) {
    let worker = Workers::new(1);
    let roster = Roster { hosts, worker };
    roster.run_on_worker(Roster::load_from_file).await;
    tokio::select! {
        () = roster.receive_notices() => {}
        () = roster.send_notices() => {}
        () = roster.hosts.ctx.stop.stopped() => {}
    }

    // Send a last roster that signs this host off, and give it a moment to leave.
    let stopped = true;
    // The outer `None` means that the worker has failed, and the inner one that there was nothing to send.
    let published = roster
        .run_on_worker(move |roster| roster.save_and_send_roster(stopped))
        .await;
    if let Some(sent) = published.flatten() {
        let _ = timeout(LAST_NOTICE_TIMEOUT, sent).await;
    }
}

impl Roster {
    /// Runs `work` on the roster's thread. Returns `None` if that fails.
    async fn run_on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Roster) -> T + Send + 'static,
    ) -> Option<T> {
        let roster = self.clone();
        self.worker.run_when_free(move || work(&roster)).await.ok()
    }

    async fn receive_notices(&self) {
        let mut notices = self.hosts.ctx.member.notices().subscribe();
        loop {
            // The member keeps the channel open, so an error only means that notices were skipped.
            if let Ok(notice) = notices.recv().await {
                self.run_on_worker(move |roster| roster.merge_roster(&notice, Duration::ZERO))
                    .await;
            }
        }
    }

    async fn send_notices(&self) {
        let mut due = ticks(REPORT_INTERVAL);
        let mut own_report_changes = self.hosts.mirror.news();
        loop {
            let content = tokio::select! {
                _ = due.tick() => NoticeContent::WholeRoster,
                Ok(()) = own_report_changes.changed() => NoticeContent::UrgentReports { with_own: true },
                () = self.hosts.urgent.added.notified() => NoticeContent::UrgentReports { with_own: false },
                () = self.hosts.urgent.remote_waiter.notified() => NoticeContent::UrgentReports { with_own: true },
                () = self.hosts.urgent.local_waiter.notified() => {
                    // Tell the other members which revision is awaited, so that they prompt their agents too.
                    let awaited = *self.hosts.awaited.borrow();
                    self.send_notice(&pb::HostsResponse { awaited, ..self.build_notice(Vec::new()) });
                    NoticeContent::UrgentReports { with_own: false }
                }
            };
            self.run_on_worker(move |roster| match content {
                NoticeContent::WholeRoster => {
                    let stopped = false;
                    roster.save_and_send_roster(stopped);
                }
                NoticeContent::UrgentReports { with_own } => roster.send_urgent_reports(with_own),
            })
            .await;
            sleep(MIN_NOTICE_INTERVAL).await;
        }
    }

    /// Sends only the urgent reports. Only the member that got a report from its agent forwards it, so each report
    /// reaches each member once.
    fn send_urgent_reports(&self, with_own: bool) {
        let hosts = &self.hosts;
        let now = Instant::now();
        let urgent = std::mem::take(&mut *hosts.urgent.agents.lock().ignore_poison());
        let mut entries = Vec::new();
        if with_own {
            entries.extend(hosts.own_report(now).map(Arc::new));
        }
        for (user, instance) in urgent {
            entries.extend(hosts.table.lock().ignore_poison().get(&user, instance).cloned());
        }
        self.send_notice(&self.build_notice(entries));
    }

    /// Builds the content of a notice from these reports, within the limits on its size.
    fn build_notice(&self, entries: Vec<Arc<ReceivedReport>>) -> pb::HostsResponse {
        let now = Instant::now();
        let mut budget = NoticeBudget::default();
        let to_wire = |entry: &Arc<ReceivedReport>| entry.to_wire(budget.trim_report(entry, now), now);
        pb::HostsResponse {
            cluster_id: self.hosts.ctx.cluster_id(),
            hosts: entries.iter().map(to_wire).collect(),
            ..Default::default()
        }
    }

    /// Saves and sends the whole roster. This member's own host is sent but not saved, because only the others need to
    /// remember it. `stopped` signs that host off. Returns the task that sends the notice, or `None` if there is
    /// nothing to send.
    fn save_and_send_roster(&self, stopped: bool) -> Option<JoinHandle<()>> {
        let now = Instant::now();
        let mut entries = self.hosts.table.lock().ignore_poison().entries(now);
        entries.retain(|entry| now - entry.received <= MAX_AWAITED_AGE);
        let mut roster = self.build_notice(entries);
        if !roster.hosts.is_empty()
            && let Err(error) = self.save_to_file(&roster)
        {
            // A full or broken disk has its own alarm.
            tracing::debug!(%error, "the list of hosts was not saved");
        }

        if let Some(own) = self.hosts.own_report(now) {
            self.hosts.record_traffic(&own);
            let report = pb::HostReport {
                stopped,
                ..own.report.clone()
            };
            roster.hosts.push(own.to_wire(report, now));
        }
        self.send_notice(&roster)
    }

    /// Sends a notice to the other members, unless it would say nothing.
    fn send_notice(&self, roster: &pb::HostsResponse) -> Option<JoinHandle<()>> {
        if roster.hosts.is_empty() && roster.awaited <= 0 {
            return None;
        }
        let notices = self.hosts.ctx.member.notices();
        Some(notices.post(roster.encode_to_vec().into()))
    }

    /// Replaces the roster's file. It is not synced, because that would delay the log.
    fn save_to_file(&self, roster: &pb::HostsResponse) -> io::Result<()> {
        let path = self.hosts.ctx.config.data_dir.join(HOSTS);
        let new = path.with_extension("new");
        // A crash may have left the temporary file.
        let _ = fs::remove_file(&new);
        // Only the root role may list hosts, and other unix users may have access to the directory.
        let mut file = fs::File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&new)?;
        file.write_all(&roster.encode_to_vec())?;
        fs::rename(new, path)
    }

    fn load_from_file(&self) {
        let path = self.hosts.ctx.config.data_dir.join(HOSTS);
        match fs::read(&path).and_then(|bytes| Ok((bytes, path.metadata()?.modified()?))) {
            Ok((bytes, saved)) => self.merge_roster(&bytes, saved.elapsed().unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, "cannot read {}; hosts are unknown until they report", path.display())
            }
        }
    }

    /// Adds the reports of a roster to the table. `age` is the time since that roster was encoded.
    fn merge_roster(&self, encoded: &[u8], age: Duration) {
        let hosts = &self.hosts;
        let now = Instant::now();
        let Ok(roster) = pb::HostsResponse::decode(encoded) else {
            return tracing::warn!("ignoring a damaged list of hosts");
        };
        if roster.cluster_id != self.hosts.ctx.cluster_id() {
            return;
        }
        if roster.awaited > 0 {
            hosts.prompt_agents(roster.awaited);
            hosts.urgent.remote_waiter.notify_one();
        }

        let entries = roster.hosts.into_iter().filter_map(|host| {
            Some(ReceivedReport {
                user: Some(host.user).filter(|user| !user.is_empty()),
                report: host.report?,
                received: now.checked_sub(age + Duration::from_millis(host.silent_ms))?,
            })
        });
        for entry in entries {
            let is_own = entry.user.is_none() && entry.report.instance == hosts.own.instance;
            if is_own {
                continue;
            }
            hosts.record_traffic(&entry);
            // The serving runtime needs this lock too, so it is released after each entry.
            hosts.table.lock().ignore_poison().record_copy(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_reports_of_a_full_table_fit_into_a_notice() {
        let report = pb::HostReport {
            data_dir: "d".repeat(256),
            labels: vec!["l".repeat(127); 32],
            releases: vec![Default::default(); 8],
            pools: vec![Default::default(); 256],
            ..Default::default()
        };
        let now = Instant::now();
        let mut budget = NoticeBudget::default();
        let entry = ReceivedReport::new(None, report, now);
        let silent = budget.trim_report(&entry, now + 3 * REPORT_INTERVAL);
        assert_eq!(
            (silent.pools.len(), silent.labels.len(), silent.releases.len()),
            (0, 32, 8)
        );
        let sizes = (0..MAX_HOSTS).map(|_| budget.trim_report(&entry, now).encoded_len());
        assert!(sizes.sum::<usize>() < 12 << 20);
    }
}
