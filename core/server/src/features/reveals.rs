//! Keeps track of who has been shown the plain text of secrets. It reports each such *reveal* to the store's replicated
//! [record](cfgstore_store::Reveals) of them, and lists them for root.
//!
//! A reveal goes ahead even if it cannot be recorded in time. The member then reports a *gap*, a time for which the
//! record is incomplete, as soon as it can. Until then, an empty marker file remembers the gap through a restart. Such
//! a file fits even on a full disk.

use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request, client_timeout};
use cfgstore_os::User;
use cfgstore_os::data_dir::{UNRECORDED_REVEALS, set_marker_file};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, GapCause, Reveal, RevealGap, RevealReport, State};
use tokio::sync::{Mutex, Notify};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tonic::{Response, Status};

use crate::context::Context;
use crate::tasks::Tasks;

/// How long a reveal waits for the store to record it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a reveal that was not recorded then waits for the marker file to be written.
const MARKER_WRITE_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The times of the first and the last reveal that the store may lack.
#[derive(Clone, Copy, PartialEq)]
struct UnreportedReveals {
    from_unix_ms: i64,
    until_unix_ms: i64,
}

pub(crate) struct Reveals {
    ctx: Arc<Context>,
    marker_path: PathBuf,
    /// The gap that has yet to be reported, if any. The lock also guards the marker file.
    unreported: Mutex<Option<UnreportedReveals>>,
    /// Wakes the task that reports gaps.
    has_unreported: Notify,
}

pub(super) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) -> Arc<Reveals> {
    let marker_path = ctx.config.data_dir.join(UNRECORDED_REVEALS);
    // A marker file from an earlier run stands for a gap from its creation until now.
    let marked_at = marker_path
        .metadata()
        .and_then(|metadata| metadata.modified())
        .ok();
    let unreported = marked_at.map(|time| UnreportedReveals {
        from_unix_ms: time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64,
        until_unix_ms: now_ms(),
    });

    let reveals = Arc::new(Reveals {
        ctx: ctx.clone(),
        marker_path,
        unreported: Mutex::new(unreported),
        has_unreported: Notify::new(),
    });
    tasks.spawn(reveals.clone().report_gaps());
    reveals
}

/// Limits a wait to a third of the client's timeout, so that both waits of a reveal leave it time to get its answer.
fn cap_to_client_timeout(wait: Duration) -> Duration {
    client_timeout().map_or(wait, |timeout| wait.min(timeout / 3))
}

fn now_ms() -> i64 {
    cfgstore_os::now_unix_ms() as i64
}

impl Reveals {
    /// Adds the caller to a reveal, and returns once the store or this member's disk knows of it.
    pub async fn record(&self, caller: &Caller, reveal: Reveal) {
        let caller = caller.clone();
        let member = self.ctx.config.name.clone();
        let recording = async {
            let report = spawn_blocking(move || attribute_to_caller(&caller, &member, reveal)).await;
            self.propose_report(report.map_err(|_| errors::stopped())?).await
        };
        let is_recorded = matches!(
            timeout(cap_to_client_timeout(RECORD_TIMEOUT), recording).await,
            Ok(Ok(()))
        );
        // If the store's record has not begun yet, there is no gap to report. Once it begins, it shows the whole time
        // before as a gap anyway.
        if is_recorded || self.ctx.member.state().reveals().is_none() {
            return;
        }
        let mut unreported = self.unreported.lock().await;
        *unreported = Some(UnreportedReveals {
            from_unix_ms: unreported.map_or_else(now_ms, |earlier| earlier.from_unix_ms),
            until_unix_ms: now_ms(),
        });
        self.has_unreported.notify_one();
        self.set_marker_file(true).await;
    }

    /// Creates the marker file if `is_set`, and otherwise deletes it. Then it syncs the directory.
    async fn set_marker_file(&self, is_set: bool) {
        let marker_path = self.marker_path.clone();
        let write = move || {
            set_marker_file(&marker_path, is_set);
            File::open(marker_path.with_file_name("."))?.sync_all()
        };
        // A failure is ignored, because this process has the gap in its memory too.
        let _ = timeout(cap_to_client_timeout(MARKER_WRITE_TIMEOUT), spawn_blocking(write)).await;
    }

    /// Writes to the store's record.
    async fn propose_report(&self, report: RevealReport) -> Result<(), Status> {
        self.ctx
            .propose(Caller::internal(), Command::ReportReveals(report.into()))
            .await
            .map(drop)
    }

    /// Reports the reveals that the store may lack as a gap, until that succeeds. Never returns.
    async fn report_gaps(self: Arc<Self>) {
        self.ctx.member.ready().await;
        loop {
            let pending = *self.unreported.lock().await;
            let Some(UnreportedReveals {
                from_unix_ms,
                until_unix_ms,
            }) = pending
            else {
                self.has_unreported.notified().await;
                continue;
            };
            let gap = RevealGap {
                cause: GapCause::Unwritten,
                member: self.ctx.config.name.clone(),
                from_unix_ms,
                until_unix_ms,
            };
            if self.propose_report(RevealReport::Gap(gap)).await.is_ok() {
                let mut unreported = self.unreported.lock().await;
                // If a further reveal has extended the gap meanwhile, it is reported again.
                if *unreported == pending {
                    *unreported = None;
                    self.set_marker_file(false).await;
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// The gRPC methods.
impl Reveals {
    /// Serves the last release's `cfgctl`, which calls this before it admits a site's unix user. The store needs no
    /// preparation for that.
    pub async fn enable_sites(&self, _: Request<pb::EnableSitesRequest>) -> Reply<pb::EnableSitesResponse> {
        Ok(Response::new(pb::EnableSitesResponse {}))
    }

    pub async fn list(&self, request: Request<pb::ListRevealsRequest>) -> Reply<pb::ListRevealsResponse> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let args = request.into_inner();
        let is_read = true;
        self.ctx
            .short_work
            .run(move || bounded(find_reveals(&state, &args), is_read))
            .await?
    }
}

/// Returns the report of a reveal, with the person who has asked for it and the *place* from which they did, such as
/// `anna@web1 (cfgctl)` or `10.0.0.7`. It looks up a unix user, which may block.
fn attribute_to_caller(caller: &Caller, member: &str, reveal: Reveal) -> RevealReport {
    let address = caller.address.as_deref().unwrap_or(member);
    let unix_user = address
        .strip_prefix("unix:uid=")
        .and_then(|uid| uid.parse().ok())
        .map(User::name_of);
    let mut place = match (&unix_user, address.parse::<SocketAddr>()) {
        (Some(user), _) => format!("{user}@{member}"),
        // The port is left out. Each connection has another, so repeated reveals would not merge.
        (None, Ok(remote)) => remote.ip().to_string(),
        (None, Err(_)) => address.to_owned(),
    };
    if let Some(client) = &caller.client {
        place += &format!(" ({client})");
    }

    // The record groups reveals by *account*: the authenticated user, or else the unix user. The names that a client
    // reports go only into `person` and `place`, so that it cannot open further accounts.
    let account = caller
        .user
        .clone()
        .unwrap_or_else(|| format!("unix:{}", unix_user.unwrap_or_default()));
    let person = caller.author().map_or_else(|| account.clone(), Into::into);
    RevealReport::Reveal {
        account,
        reveal: Reveal {
            person,
            place,
            ..reveal
        },
    }
}

/// Returns whether a person matches the name that is searched for. `anna` also finds `unix:anna`, `host:web1/anna` and
/// `oidc:7/anna`.
fn matches_name(person: &str, wanted: &str) -> bool {
    wanted.is_empty()
        || person
            .strip_suffix(wanted)
            .is_some_and(|prefix| prefix.is_empty() || prefix.ends_with([':', '/']))
}

/// Returns the recorded reveals that match a request, oldest first, and all gaps of the record.
fn find_reveals(state: &State, args: &pb::ListRevealsRequest) -> pb::ListRevealsResponse {
    let mut found = pb::ListRevealsResponse::default();
    let Some(record) = state.reveals() else {
        return found;
    };

    for gap in record.gaps() {
        let cause = match gap.cause {
            // The time before the record began is reported as its start, not as a gap.
            GapCause::NotStarted => {
                found.since_unix_ms = gap.until_unix_ms;
                continue;
            }
            GapCause::Unwritten => "unwritten",
            GapCause::Restored => "restored",
            GapCause::Full => "full",
        };
        found.gaps.push(pb::RevealGap {
            cause: cause.to_owned(),
            from_unix_ms: gap.from_unix_ms,
            until_unix_ms: gap.until_unix_ms,
            member: gap.member.clone(),
            ..pb::RevealGap::default()
        });
    }

    for (user, account) in record.accounts() {
        // A full record drops old reveals. It no longer knows their environments and persons, so they could match any
        // request, and are always listed as a gap.
        if account.dropped.count > 0 {
            found.gaps.push(pb::RevealGap {
                cause: "dropped".to_owned(),
                from_unix_ms: account.dropped.first_unix_ms,
                until_unix_ms: account.dropped.last_unix_ms,
                user: user.to_owned(),
                count: account.dropped.count,
                member: String::new(),
            });
        }

        let wanted = account.reveals.iter().filter(|(reveal, _)| {
            let has_person = matches_name(user, &args.person) || matches_name(&reveal.person, &args.person);
            let has_environment = args.environment.is_empty()
                || reveal.environment.is_empty()
                || reveal.environment == args.environment;
            has_person && has_environment
        });
        found
            .reveals
            .extend(wanted.map(|(reveal, when)| pb::RecordedReveal {
                person: reveal.person.clone(),
                place: reveal.place.clone(),
                environment: reveal.environment.clone(),
                revision: reveal.revision,
                names: reveal.names.split_whitespace().map(String::from).collect(),
                first_unix_ms: when.first_unix_ms,
                last_unix_ms: when.last_unix_ms,
                count: when.count,
            }));
    }
    found.reveals.sort_by_key(|reveal| reveal.first_unix_ms);
    found
}
