//! The `cfgstore.v1.Hosts` service, which knows the revision that each host shows.
//!
//! Reports change neither the store nor the log: members keep them in memory and share a [`roster`]. A member
//! that may be missing hosts says so, because a client must not take that for success.

mod availability;
mod roster;
mod table;
mod traffic;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_join::HOST_USER_PREFIX;
use cfgstore_link_usage::Tag;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{AuthError, Caller, KeyRange, State};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::watch;
use tonic::{Response, Status};

use super::status::processes::Processes;
use crate::admission::Guard;
use crate::auth;
use crate::context::Context;
use crate::errors;
use crate::grpc::unread::bounded;
use crate::grpc::{Reply, Request, Streaming};
use crate::host::mirror::Mirror;
use crate::host::pools::series::last_step;
use crate::host::report::HostIdentity;
use crate::host::usage::{Gist, gist};
use crate::tasks::Tasks;
use availability::Availability;
use roster::Urgent;
pub(super) use table::Entry;
use table::Table;
use traffic::Traffic;

/// Bounds the decoding of a message. It allows for two keys of the maximum length.
pub(crate) const MAX_MESSAGE_BYTES: usize = 2 * cfgstore_client::MAX_KEY_BYTES + (16 << 10);
/// Limits the prompts that clients can cause on one stream.
const PROMPT_INTERVAL: Duration = Duration::from_millis(100);

/// What a member knows about hosts.
pub(crate) struct Hosts {
    ctx: Arc<Context>,
    mirror: Mirror,
    pub(super) own: HostIdentity,
    table: Mutex<Table>,
    traffic: Mutex<Traffic>,
    urgent: Urgent,
    /// The highest revision that a client has waited for.
    awaited: watch::Sender<i64>,
    availability: Mutex<Availability>,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror, tasks: &mut Tasks) -> Arc<Hosts> {
    let hosts = Arc::new(Hosts {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        own: HostIdentity::new(&ctx.config.data_dir, ctx.config.node.as_ref(), &ctx.config.name),
        table: Mutex::default(),
        traffic: Mutex::new(Traffic::new(last_step())),
        urgent: Urgent::default(),
        awaited: watch::Sender::new(0),
        availability: Mutex::default(),
    });
    tasks.spawn(hosts.clone().note_readiness());
    tasks.spawn_awaited(roster::share(hosts.clone()));
    hosts
}

/// The gRPC methods.
impl Hosts {
    pub async fn report(
        self: &Arc<Self>,
        request: Request<Streaming<pb::HostReport>>,
    ) -> Reply<Streaming<pb::ReportPrompt>> {
        let call = request.call();
        // A process under a local access rule must not speak for its agent.
        if call.caller.roles.is_some() {
            return Err(errors::of_auth(AuthError::PermissionDenied));
        }
        let mut session = Session {
            hosts: self.clone(),
            user: call.caller.user.clone(),
            reports: request.into_inner(),
            had_pools: None,
            usage: None,
            prompted: None,
        };
        let guard = Guard::new(&self.ctx, call, |_| Ok(())).await?;
        guard.run(session.receive()).await??;
        let prompts = stream::try_unfold((session, None), |(mut session, last)| async move {
            let next = session.next_prompt(last).await;
            session.prompted = next.as_ref().ok().copied().flatten();
            next.map(|next| next.map(|revision| (pb::ReportPrompt { revision }, (session, Some(revision)))))
        });
        Ok(Response::new(guard.stream(prompts.boxed())))
    }

    pub async fn list(&self, request: Request<pb::ListHostsRequest>) -> Reply<pb::HostsResponse> {
        self.ctx.serializable_as_root(&request.call().caller).await?;
        if let Some(own) = self.own_entry(Instant::now()) {
            self.count(&own);
        }
        let traffic = self.traffic.lock().ignore_poison().sums(last_step());
        self.respond(traffic, true, |entry| Some(entry.report.clone()))
            .await
    }

    pub async fn check(&self, request: Request<pb::CheckHostsRequest>) -> Reply<pb::HostsResponse> {
        let call = request.call();
        let pb::CheckHostsRequest {
            key,
            range_end,
            revision,
            with_states,
        } = request.into_inner();
        // An older state could lack the permission that lets a host read the keys.
        let state = self
            .ctx
            .read(&call.caller, |access| {
                access.check_write(KeyRange::new(&key, &range_end))
            })
            .await?;
        self.prompt(revision.min(state.revision()));
        if self.relays() && revision > 0 {
            self.urgent.checked.notify_one();
        }
        let mut readers = HashMap::new();
        self.respond(None, with_states, move |entry| {
            let is_reader = readers
                .entry(entry.user.clone())
                .or_insert_with(|| may_read_any(&state, entry.user.clone(), KeyRange::new(&key, &range_end)));
            is_reader.then(|| entry.summary())
        })
        .await
    }
}

impl Hosts {
    /// Returns the last report of each host, including this member's own.
    pub(super) fn entries(&self, now: Instant) -> Vec<Arc<Entry>> {
        let mut entries = self.table.lock().ignore_poison().entries(now);
        if self.ctx.config.node.is_some() {
            // Nothing should wait for a machine after `cluster remove`.
            let (state, members) = (self.ctx.member.state(), self.ctx.member.members());
            entries.retain(|entry| match &entry.user {
                Some(user) => !user.starts_with(HOST_USER_PREFIX) || state.auth().user(user).is_some(),
                None => !state.auth().is_enabled() || members.iter().any(|it| it.name == entry.report.name),
            });
        }
        entries.extend(self.own_entry(now).map(Arc::new));
        entries
    }

    /// Like [`Hosts::entries`], with all present readers of this member's own host. This blocks.
    pub(super) fn with_local_readers(&self, now: Instant) -> Vec<Arc<Entry>> {
        self.mirror.look_up_accounts();
        let mut own = self.own.report(&self.mirror);
        own.local_readers = self.own.local_readers(&self.mirror);
        let mut entries = self.entries(now);
        entries.retain(|it| it.user.is_some() || it.report.instance != own.instance);
        entries.push(Arc::new(Entry::new(None, own, now)));
        entries
    }

    /// Returns the environments that a joined host or member has last reported as linked.
    pub(super) fn linked_on(&self, name: &str) -> Vec<String> {
        let entries = self.entries(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);
        let newest = processes.of_node(name).iter().max_by_key(|it| it.received);
        let used = newest
            .and_then(|it| it.report.usage.as_ref())
            .map_or(&[][..], |it| &it.environments);
        let state = self.ctx.member.state();
        let linked = state
            .environments()
            .filter(|name| used.iter().any(|it| Tag(it.tag) == Tag::of(name)));
        linked.map(ToString::to_string).collect()
    }

    /// Names the hosts that override one of some variables, or may do so.
    pub(super) fn overriding(
        &self,
        environment: &cfgstore_client::environment::Name,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        const MAX_HOSTS: usize = 100;
        let mut entries = self.entries(Instant::now());
        entries.retain(|entry| {
            let mut own = entry
                .report
                .overrides
                .iter()
                .filter(|it| it.environment == environment.as_str());
            !entry.report.stopped
                && own.any(|it| it.names.is_empty() || it.names.iter().any(|name| is_wanted(name)))
        });
        entries
            .iter()
            .take(MAX_HOSTS)
            .map(|it| it.report.name.clone())
            .collect()
    }

    /// Returns whether several machines may report as the user of one host or member, or did so until one died.
    pub(super) fn is_shared(&self, user: &str) -> bool {
        let name = user.strip_prefix(HOST_USER_PREFIX).unwrap_or_default();
        Processes::new(&self.ctx, &self.entries(Instant::now()))
            .of_node(name)
            .len()
            > 1
    }

    /// Returns whether all agents have had the time to report.
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        // Clients with a password start private agents, even for a store that serves only its own socket.
        let expects_agents =
            !self.ctx.config.listen.is_empty() || self.ctx.member.state().auth().is_enabled();
        !expects_agents || self.availability.lock().ignore_poison().is_settled(now)
    }

    /// Returns for how long this member has accepted reports without a gap. A host is not to blame for silence before that.
    pub(super) fn listened(&self, now: Instant) -> Duration {
        let since = self.availability.lock().ignore_poison().since(now);
        since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Returns one report of each user whose hosts have found no room.
    pub(super) fn missing(&self, now: Instant) -> Vec<Arc<Entry>> {
        self.table.lock().ignore_poison().missing(now)
    }

    fn relays(&self) -> bool {
        self.ctx.config.node.is_some()
    }

    fn prompt(&self, revision: i64) {
        self.awaited.send_if_modified(|awaited| {
            let is_higher = revision > *awaited;
            *awaited = revision.max(*awaited);
            is_higher
        });
    }

    fn own_entry(&self, now: Instant) -> Option<Entry> {
        let is_kept = self.mirror.is_kept();
        is_kept.then(|| Entry::new(None, self.own.report(&self.mirror), now))
    }

    fn count(&self, entry: &Entry) {
        self.traffic.lock().ignore_poison().record(entry, last_step());
    }

    /// Records when the member accepts reports, until it stops.
    async fn note_readiness(self: Arc<Self>) {
        self.ctx.member.ready().await;
        loop {
            if self.ctx.member.has_leader() {
                self.availability.lock().ignore_poison().note(Instant::now());
            }
            tokio::select! {
                () = tokio::time::sleep(availability::INTERVAL) => {}
                () = self.ctx.stop.stopped() => return,
            }
        }
    }

    /// Builds a response from the reports that `select` returns.
    async fn respond(
        &self,
        traffic: Option<pb::Traffic>,
        with_states: bool,
        mut select: impl FnMut(&Entry) -> Option<pb::HostReport> + Send + 'static,
    ) -> Reply<pb::HostsResponse> {
        let (ctx, now) = (self.ctx.clone(), Instant::now());
        let (entries, is_settled) = (self.entries(now), self.is_settled(now));
        let missing = self.missing(now);
        let (cluster_id, member_id, relays) = (ctx.cluster_id(), ctx.member_id, self.relays());
        let build = move || {
            let incomplete = why_incomplete(missing.iter().any(|entry| select(entry).is_some()), is_settled);
            let processes = with_states.then(|| Processes::new(&ctx, &entries));
            let hosts = entries.iter().filter_map(|entry| {
                let mut host = entry.to_wire(select(entry)?, now);
                host.state
                    .extend(processes.as_ref().map(|it| it.state(entry).name()));
                Some(host)
            });
            let response = pb::HostsResponse {
                cluster_id,
                member_id,
                hosts: hosts.collect(),
                incomplete: incomplete.to_owned(),
                traffic,
                relays,
                awaited: 0,
            };
            bounded(response, true)
        };
        self.ctx.short_work.run(build).await?
    }
}

/// Says why a member may not know all hosts, or nothing.
pub(super) fn why_incomplete(has_overflowed: bool, is_settled: bool) -> &'static str {
    match () {
        () if has_overflowed => "it has reached its limit of hosts",
        () if !is_settled => "it has just started, or it has been unavailable",
        () => "",
    }
}

/// A host without a user is the member's own, or it reported while everybody could read everything.
pub(super) fn caller_of(user: Option<String>) -> Caller {
    Caller {
        internal: user.is_none(),
        user,
        ..Caller::default()
    }
}

pub(super) fn may_read_any(state: &State, user: Option<String>, keys: KeyRange<'_>) -> bool {
    auth::visible_ranges(state, &caller_of(user))
        .ok()
        .is_none_or(|is_visible| is_visible(keys))
}

/// The stream of one agent.
struct Session {
    hosts: Arc<Hosts>,
    user: Option<String>,
    reports: Streaming<pb::HostReport>,
    /// Whether the last report named a pool. `None` before the first.
    had_pools: Option<bool>,
    usage: Option<Gist>,
    /// The revision that the agent was asked for and has not reported yet.
    prompted: Option<i64>,
}

impl Session {
    /// Records one report, and returns whether more may follow.
    async fn receive(&mut self) -> Result<bool, Status> {
        let report = tokio::select! {
            report = self.reports.try_next() => report?,
            () = self.hosts.ctx.stop.stopped() => return Err(errors::stopped()),
        };
        let Some(report) = report else { return Ok(false) };
        let (is_running, instance, has_pools) = (!report.stopped, report.instance, !report.pools.is_empty());
        let former_usage = std::mem::replace(&mut self.usage, report.usage.as_ref().map(gist));
        // The other members may not know this host, its PHP, its outdated processes or its stop. The leader needs its counts.
        let is_urgent = self.had_pools.replace(has_pools) != Some(has_pools)
            || former_usage != self.usage
            || !is_running
            || self.hosts.ctx.member.state().has_frozen_keys()
            || (self.prompted.is_some() && self.hosts.relays());
        self.prompted.take_if(|awaited| report.revision >= *awaited);
        let entry = Entry::new(self.user.clone(), report, Instant::now());
        self.hosts.count(&entry);
        self.hosts.table.lock().ignore_poison().record(entry)?;
        if is_urgent {
            self.hosts.urgent.add(self.user.clone(), instance);
        }
        Ok(is_running)
    }

    /// Records reports until a client waits for a revision above `last`. Returns `None` after the last report.
    async fn next_prompt(&mut self, last: Option<i64>) -> Result<Option<i64>, Status> {
        let mut awaited = self.hosts.awaited.subscribe();
        let mut raised = std::pin::pin!(async {
            if last.is_some() {
                tokio::time::sleep(PROMPT_INTERVAL).await;
            }
            awaited
                .wait_for(|revision| Some(*revision) > last)
                .await
                .ok()
                .map(|revision| *revision)
        });
        loop {
            tokio::select! {
                biased;
                revision = &mut raised => return Ok(revision),
                is_running = self.receive() => if !is_running? {
                    return Ok(None);
                },
            }
        }
    }
}
