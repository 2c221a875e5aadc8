//! The `cfgstore.v1.Hosts` service, which knows the revision of the store that each application host shows.
//!
//! The agent of each host sends a report every few seconds. With those, a client can wait until its write has reached
//! all hosts. While one waits, the member *prompts* its agents to report as soon as they have that revision.
//!
//! Reports change neither the store nor the log: members keep them in memory, and exchange them as a [`roster`]. If a
//! member's list of hosts may be incomplete, its response says so. A waiting client must then not conclude that all
//! hosts have its write.
//!
//! An *application host* has no store. Its server, the *agent*, keeps a *mirror*: a copy of the store in shared memory.
//! A member has a mirror for its own host too, and reports about it without a user. An *entry* is a report with its
//! user and its time of arrival.

mod availability;
mod roster;
mod table;
mod traffic;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request, Streaming};
use cfgstore_host::host::mirror::{Mirror, Reads};
use cfgstore_host::host::pools::series::last_completed_step;
use cfgstore_host::host::report::HostIdentity;
use cfgstore_host::host::usage::{UsageSummary, summarize_usage};
use cfgstore_join::{HOST_USER_PREFIX, MissingMachine};
use cfgstore_link_values::{Cause, EnvironmentTag, Laggard};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{AuthError, Caller, KeyRange, State};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::watch;
use tonic::{Response, Status};

use super::environments::forgotten::Forgotten;
use super::join::records::unheard_machines;
use super::status::processes::Processes;
use crate::admission::Guard;
use crate::auth;
use crate::context::Context;
use crate::tasks::Tasks;
use availability::Availability;
use roster::UrgentReports;
pub(super) use table::ReceivedReport;
use table::Table;
use traffic::ClusterTraffic;

/// Bounds the decoding of a message. It allows for two keys of the maximum length.
pub(crate) const MAX_MESSAGE_BYTES: usize = 2 * cfgstore_client::MAX_KEY_BYTES + (16 << 10);
/// Limits the prompts that clients can cause on one stream.
const MIN_PROMPT_INTERVAL: Duration = Duration::from_millis(100);

/// The reports that one member has of all hosts.
pub(crate) struct Hosts {
    ctx: Arc<Context>,
    mirror: Mirror,
    /// Builds the reports of this member's own host.
    pub(super) own: HostIdentity,
    /// The last report of each process on the other hosts.
    table: Mutex<Table>,
    /// The numbers of PHP requests that the hosts have reported, summed up.
    traffic: Mutex<ClusterTraffic>,
    /// The reports to pass on to the other members at once.
    urgent: UrgentReports,
    /// The highest revision that a client has waited for.
    awaited: watch::Sender<i64>,
    /// When this member was able to accept reports.
    availability: Mutex<Availability>,
}

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror, tasks: &mut Tasks) -> Arc<Hosts> {
    let hosts = Arc::new(Hosts {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        own: HostIdentity::new(&ctx.config.data_dir, ctx.config.node.as_ref(), &ctx.config.name),
        table: Mutex::default(),
        traffic: Mutex::new(ClusterTraffic::new(last_completed_step())),
        urgent: UrgentReports::default(),
        awaited: watch::Sender::new(0),
        availability: Mutex::default(),
    });
    tasks.spawn(hosts.clone().track_availability());
    tasks.spawn_awaited(roster::exchange_rosters(hosts.clone()));
    hosts
}

/// The gRPC methods.
impl Hosts {
    /// Receives the reports of one agent, and responds with the prompts for it.
    pub async fn report(
        self: &Arc<Self>,
        request: Request<Streaming<pb::HostReport>>,
    ) -> Reply<Streaming<pb::ReportPrompt>> {
        let call = request.call();
        // A caller with `roles` is limited to those, like a process under a local access rule. It must not report in
        // its agent's name.
        if call.caller.roles.is_some() {
            return Err(errors::of_auth(AuthError::PermissionDenied));
        }

        let mut session = AgentSession {
            hosts: self.clone(),
            user: call.caller.user.clone(),
            reports: request.into_inner(),
            had_pools: None,
            usage: None,
            pending_prompt: None,
        };
        // A guard rechecks the caller while the stream runs. Any admitted caller may report, so the guard's
        // permission check always succeeds. The first report must arrive before the response begins.
        let guard = Guard::new(&self.ctx, call, |_| Ok(())).await?;
        guard.run(session.receive_report()).await??;

        let prompts = stream::try_unfold((session, None), |(mut session, last_prompt)| async move {
            let Some(revision) = session.next_prompt(last_prompt).await? else {
                return Ok(None);
            };
            session.pending_prompt = Some(revision);
            Ok(Some((pb::ReportPrompt { revision }, (session, Some(revision)))))
        });
        Ok(Response::new(guard.stream(prompts.boxed())))
    }

    /// Returns the whole reports of all hosts, which only root may see.
    pub async fn list(&self, request: Request<pb::ListHostsRequest>) -> Reply<pb::HostsResponse> {
        self.ctx.serializable_as_root(&request.call().caller).await?;
        if let Some(own) = self.own_report(Instant::now()) {
            self.record_traffic(&own);
        }
        let traffic = self.traffic.lock().ignore_poison().totals(last_completed_step());
        let with_states = true;
        self.build_hosts_response(traffic, with_states, Vec::new(), |entry| {
            Some(entry.report.clone())
        })
        .await
    }

    /// Returns the revision of each host that reads some keys, for a caller who may write those keys and waits for
    /// `revision`.
    pub async fn check(&self, request: Request<pb::CheckHostsRequest>) -> Reply<pb::HostsResponse> {
        let call = request.call();
        let pb::CheckHostsRequest {
            key,
            range_end,
            revision,
            with_states,
        } = request.into_inner();
        // Use a linearizable read. A stale state could lack a host's new permission, and the host would be left out.
        let state = self
            .ctx
            .read(&call.caller, |access| {
                access.check_write_permission(KeyRange::new(&key, &range_end))
            })
            .await?;

        self.prompt_agents(revision.min(state.revision()));
        // Have the other members prompt their agents too.
        if self.relays_prompts() && revision > 0 {
            self.urgent.local_waiter.notify_one();
        }

        let keys = KeyRange::new(&key, &range_end);
        let unheard = self.unheard_readers(&state, keys);
        let forgotten = environment_around(&state, keys).map(|name| Forgotten::of(&state, name));
        let forgotten = forgotten.unwrap_or_default();
        let mut is_reader_by_user = HashMap::new();
        self.build_hosts_response(None, with_states, unheard, move |entry| {
            if forgotten.has_host(&entry.report) {
                return None;
            }
            let is_reader = is_reader_by_user
                .entry(entry.user.clone())
                .or_insert_with(|| may_read_any(&state, entry.user.clone(), KeyRange::new(&key, &range_end)));
            if *is_reader { Some(entry.summary()) } else { None }
        })
        .await
    }
}

impl Hosts {
    /// Returns the last report of each host, including this member's own.
    pub(super) fn latest_reports(&self, now: Instant) -> Vec<Arc<ReceivedReport>> {
        let mut entries = self.table.lock().ignore_poison().entries(now);
        if self.ctx.config.node.is_some() {
            // Nothing should wait for a machine after `cfgctl cluster remove`, which takes away its user or membership.
            let state = self.ctx.member.state();
            let members = self.ctx.member.members();
            entries.retain(|entry| match &entry.user {
                // A joined host counts while its user exists. Other users always count.
                Some(user) => !user.starts_with(HOST_USER_PREFIX) || state.auth().user(user).is_some(),
                // A report without a user is a member's, and counts while that member exists. While authentication is
                // off, agents have no user either, so all such reports count.
                None => {
                    !state.auth().is_enabled()
                        || members.iter().any(|member| member.name == entry.report.name)
                }
            });
        }
        entries.extend(self.own_report(now).map(Arc::new));
        entries
    }

    /// Like [`Hosts::latest_reports`], but the report of this member's own host lists all unix users that now read from
    /// it. This blocks, because it looks up accounts.
    pub(super) fn reports_with_local_readers(&self, now: Instant) -> Vec<Arc<ReceivedReport>> {
        self.mirror.look_up_accounts();
        let mut own = self.own.report(&self.mirror);
        own.local_readers = self.own.local_readers(&self.mirror);
        let mut entries = self.latest_reports(now);
        // Replace the ordinary report of this member's own host with the detailed one.
        entries.retain(|entry| entry.user.is_some() || entry.report.instance != own.instance);
        entries.push(Arc::new(ReceivedReport::new(None, own, now)));
        entries
    }

    /// Returns the environments that a joined host or member has last reported as *linked*, which means that it gives
    /// their variables to a directory of PHP scripts.
    pub(super) fn environments_linked_on(&self, name: &str) -> Vec<String> {
        let entries = self.latest_reports(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);
        let newest = processes
            .reports_of_node(name)
            .iter()
            .max_by_key(|entry| entry.received);
        let used = newest
            .and_then(|entry| entry.report.usage.as_ref())
            .map_or(&[][..], |usage| &usage.environments);

        // A report names an environment only by its hash.
        let state = self.ctx.member.state();
        let linked = state.environments().filter(|environment| {
            used.iter()
                .any(|usage| EnvironmentTag(usage.tag) == EnvironmentTag::of(environment))
        });
        linked.map(ToString::to_string).collect()
    }

    /// Returns the report of each host that holds on to variables of an environment since a restore.
    pub(super) fn holds(&self, environment: &cfgstore_client::environment::Name) -> Vec<Laggard> {
        self.laggards_with(Cause::Displaced, environment)
    }

    /// Returns whether a host reports an access rule with this role.
    pub(super) fn has_rule_with(&self, role: &str) -> bool {
        let entries = self.latest_reports(Instant::now());
        let reports = entries
            .iter()
            .filter_map(|entry| entry.report.local_readers.as_ref());
        let readers = reports.flat_map(|report| &report.readers);
        readers.flat_map(|reader| &reader.roles).any(|own| own == role)
    }

    /// Returns what the hosts report about an environment with this cause.
    pub(super) fn laggards_with(
        &self,
        cause: Cause,
        environment: &cfgstore_client::environment::Name,
    ) -> Vec<Laggard> {
        let tag = EnvironmentTag::of(environment);
        let entries = self.latest_reports(Instant::now());
        let reports = entries.iter().filter_map(|entry| entry.report.usage.as_ref());
        reports
            .flat_map(|usage| &usage.environments)
            .filter(|usage| EnvironmentTag(usage.tag) == tag)
            .flat_map(|usage| &usage.laggards)
            .filter(|laggard| laggard.cause() == cause)
            .cloned()
            .collect()
    }

    /// Names the hosts on which a local override replaces, or may replace, a variable that `is_wanted` selects.
    pub(super) fn hosts_with_override(
        &self,
        environment: &cfgstore_client::environment::Name,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        const MAX_NAMED_HOSTS: usize = 100;
        // An override without names may concern any variable.
        let is_relevant = |local: &pb::HostOverride| {
            local.environment == environment.as_str()
                && (local.names.is_empty() || local.names.iter().any(|name| is_wanted(name)))
        };
        let mut entries = self.latest_reports(Instant::now());
        entries.retain(|entry| !entry.report.stopped && entry.report.overrides.iter().any(is_relevant));
        entries
            .iter()
            .take(MAX_NAMED_HOSTS)
            .map(|entry| entry.report.name.clone())
            .collect()
    }

    /// Returns whether several machines report under the identity of one host or member, as after cloning its disk. A
    /// machine that has died since also counts.
    pub(super) fn is_identity_shared(&self, user: &str) -> bool {
        let name = user.strip_prefix(HOST_USER_PREFIX).unwrap_or_default();
        let entries = self.latest_reports(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);
        processes.reports_of_node(name).len() > 1
    }

    /// Returns the machines that may still serve some of the keys from before a restore, and have not reported since.
    fn unheard_readers(&self, state: &State, keys: KeyRange<'_>) -> Vec<pb::KnownHost> {
        let mut machines = unheard_machines(state);
        if machines.is_empty() {
            return Vec::new();
        }
        let now = Instant::now();
        let entries = self.latest_reports(now);
        let processes = Processes::new(&self.ctx, &entries);
        let may_serve = |name: &str, machine: &MissingMachine| match environment_around(state, keys) {
            Some(environment) => machine.may_serve(environment.as_str()),
            None => {
                cfgstore_join::now() < machine.until
                    && may_read_any(state, Some(format!("{HOST_USER_PREFIX}{name}")), keys)
            }
        };
        machines.retain(|name, machine| may_serve(name, machine));

        let silent_ms = self.time_accepting_reports(now).as_millis() as u64;
        let to_wire = |name: &String| pb::KnownHost {
            report: Some(pb::HostReport {
                name: name.clone(),
                ..Default::default()
            }),
            silent_ms,
            ..Default::default()
        };
        let unheard = machines
            .keys()
            .filter(|name| processes.reports_of_node(name).is_empty());
        unheard.map(to_wire).collect()
    }

    /// Returns whether all agents have had the time to report.
    pub(super) fn have_agents_had_time_to_report(&self, now: Instant) -> bool {
        // A store that serves only its own socket has no agents to wait for. The exception is with authentication: a
        // client with a password then starts an agent of its own.
        let expects_agents =
            !self.ctx.config.listen.is_empty() || self.ctx.member.state().auth().is_enabled();
        !expects_agents || self.availability.lock().ignore_poison().is_settled(now)
    }

    /// Returns for how long this member has accepted reports without a gap. A host is not to blame for silence before that.
    pub(super) fn time_accepting_reports(&self, now: Instant) -> Duration {
        let since = self.availability.lock().ignore_poison().since(now);
        since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Returns one report of each user whose hosts have found no room in the table.
    pub(super) fn overflowed_reports(&self, now: Instant) -> Vec<Arc<ReceivedReport>> {
        self.table.lock().ignore_poison().missing(now)
    }

    /// Returns whether this member passes prompts and prompted reports on to the others, so that a client needs to ask
    /// only one member. That is so in a cluster with join tokens.
    fn relays_prompts(&self) -> bool {
        self.ctx.config.node.is_some()
    }

    /// Asks the agents to report as soon as they show this revision.
    fn prompt_agents(&self, revision: i64) {
        // The report of this member's own host has only the revision of its files.
        self.mirror.hurry(revision, Reads::Files);
        self.awaited.send_if_modified(|awaited| {
            let is_higher = revision > *awaited;
            *awaited = revision.max(*awaited);
            is_higher
        });
    }

    /// Returns the report of this member's own host, unless it keeps no mirror and so serves no application.
    fn own_report(&self, now: Instant) -> Option<ReceivedReport> {
        if !self.mirror.is_kept() {
            return None;
        }
        Some(ReceivedReport::new(None, self.own.report(&self.mirror), now))
    }

    fn record_traffic(&self, entry: &ReceivedReport) {
        self.traffic
            .lock()
            .ignore_poison()
            .record(entry, last_completed_step());
    }

    /// Records when the member accepts reports, until it stops.
    async fn track_availability(self: Arc<Self>) {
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

    /// Builds a response from the reports that `select` returns. It returns `None` for a host to leave out.
    /// `with_states` adds each host's state, such as current or behind.
    async fn build_hosts_response(
        &self,
        traffic: Option<pb::Traffic>,
        with_states: bool,
        unheard: Vec<pb::KnownHost>,
        mut select: impl FnMut(&ReceivedReport) -> Option<pb::HostReport> + Send + 'static,
    ) -> Reply<pb::HostsResponse> {
        let ctx = self.ctx.clone();
        let now = Instant::now();
        let entries = self.latest_reports(now);
        let is_settled = self.have_agents_had_time_to_report(now);
        let missing = self.overflowed_reports(now);
        let cluster_id = ctx.cluster_id();
        let member_id = ctx.member_id;
        let relays = self.relays_prompts();

        let build = move || {
            // `missing` has the hosts for which the table had no room. They matter only if `select` wants one.
            let has_overflowed = missing.iter().any(|entry| select(entry).is_some());
            let incomplete = incompleteness_reason(has_overflowed, is_settled);
            let processes = with_states.then(|| Processes::new(&ctx, &entries));
            let hosts = entries.iter().filter_map(|entry| {
                let mut host = entry.to_wire(select(entry)?, now);
                if let Some(processes) = &processes {
                    host.state.push_str(&processes.state(entry).name());
                }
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
                unheard,
            };
            let is_read = true;
            bounded(response, is_read)
        };
        self.ctx.short_work.run(build).await?
    }
}

/// Returns the environment in whose folder a range begins.
fn environment_around<'a>(
    state: &'a State,
    keys: KeyRange<'_>,
) -> Option<&'a cfgstore_client::environment::Name> {
    state.environment_of(KeyRange::Single(keys.start()))
}

/// Says why a member may not know all hosts. The result is empty if it knows them.
pub(super) fn incompleteness_reason(has_overflowed: bool, is_settled: bool) -> &'static str {
    if has_overflowed {
        "it has reached its limit of hosts"
    } else if !is_settled {
        "it has just started, or it has been unavailable"
    } else {
        ""
    }
}

/// Returns a caller with a host's rights. A host without a user gets all rights, because it is a member's own, or has
/// reported while authentication was off.
pub(super) fn caller_for_host(user: Option<String>) -> Caller {
    Caller {
        internal: user.is_none(),
        user,
        ..Caller::default()
    }
}

/// Returns whether a host may read one of the keys. If its rights are unknown, it counts as a reader.
pub(super) fn may_read_any(state: &State, user: Option<String>, keys: KeyRange<'_>) -> bool {
    auth::visible_ranges(state, &caller_for_host(user))
        .ok()
        .is_none_or(|is_visible| is_visible(keys))
}

/// The stream of one agent.
struct AgentSession {
    hosts: Arc<Hosts>,
    user: Option<String>,
    reports: Streaming<pb::HostReport>,
    /// Whether the last report named a pool of PHP workers. `None` before the first report.
    had_pools: Option<bool>,
    /// The summary of the last report's part about the host's processes, by which a change is noticed.
    usage: Option<UsageSummary>,
    /// The revision that the agent was asked for and has not reported yet.
    pending_prompt: Option<i64>,
}

impl AgentSession {
    /// Records one report, and returns whether more may follow.
    async fn receive_report(&mut self) -> Result<bool, Status> {
        let report = tokio::select! {
            report = self.reports.try_next() => report?,
            () = self.hosts.ctx.stop.stopped() => return Err(errors::stopped()),
        };
        let Some(report) = report else { return Ok(false) };
        let is_running = !report.stopped;
        let instance = report.instance;
        let has_pools = !report.pools.is_empty();
        let had_pools = self.had_pools.replace(has_pools);
        let former_usage = std::mem::replace(&mut self.usage, report.usage.as_ref().map(summarize_usage));

        // The other members get a report at once, and not with the next roster, in three cases:
        // - It has news: a new host, its first or last PHP pool, a change among its outdated processes, or its stop.
        // - A gradual release is running, which freezes keys. The leader judges it by the request counts in the
        //   reports.
        // - The agent was prompted, and the waiting client may be asking another member.
        let has_changed = had_pools != Some(has_pools) || former_usage != self.usage || !is_running;
        let is_urgent = has_changed
            || self.hosts.ctx.member.state().has_frozen_keys()
            || (self.pending_prompt.is_some() && self.hosts.relays_prompts());
        // The prompt is answered once the agent reports the awaited revision.
        self.pending_prompt.take_if(|awaited| report.revision >= *awaited);

        let entry = ReceivedReport::new(self.user.clone(), report, Instant::now());
        self.hosts.record_traffic(&entry);
        self.hosts.table.lock().ignore_poison().record(entry)?;
        if is_urgent {
            self.hosts.urgent.add(self.user.clone(), instance);
        }
        Ok(is_running)
    }

    /// Records reports until a client waits for a revision above `last`, the previous prompt, and returns that
    /// revision. The first prompt, for which `last` is `None`, is returned at once. Returns `None` after the agent's
    /// last report.
    async fn next_prompt(&mut self, last: Option<i64>) -> Result<Option<i64>, Status> {
        let mut awaited = self.hosts.awaited.subscribe();
        let mut next_awaited = std::pin::pin!(async {
            if last.is_some() {
                tokio::time::sleep(MIN_PROMPT_INTERVAL).await;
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
                revision = &mut next_awaited => return Ok(revision),
                is_running = self.receive_report() => if !is_running? {
                    return Ok(None);
                },
            }
        }
    }
}
