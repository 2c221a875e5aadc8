//! Supplies the host's mirror with the state of the member in this process.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use cfgstore_host::host::applied_rights::{AppliedRights, KeyChangeDetector, MAX_KEY_WAIT};
use cfgstore_host::host::displaced::last_restore;
use cfgstore_host::host::member_changes::publish;
use cfgstore_host::host::mirror::{MirrorThread, Opening, Source};
use cfgstore_host::host::mirror_writer::{MirrorWriter, remove_mirrors};
use cfgstore_host::host::mirrors::{Mirrors, Rights};
use cfgstore_host::host::role_keys::{keys_of_narrowed, keys_of_role};
use cfgstore_host::host::rules::Rules;
use cfgstore_host::host::saved::RightsSource;
use cfgstore_host::host::shared::SharedHost;
use cfgstore_host::host::sync::Watcher;
use cfgstore_join::Node;
use cfgstore_mirror::{KeyRanges, Reader};
use cfgstore_proto::cfgstore::v1::HostKeys;
use cfgstore_replica::Member;
use cfgstore_server_base::start_error::StartError;
use cfgstore_store::{Auth, Caller, State, WebRole};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use super::shortcut::InlinePublisher;
use crate::config::{Config, MirrorUse};
use crate::no_data::NoData;
use crate::secrets::Secrets;
use crate::secrets::grants::{group_may_read, main_mirror_gets_data_keys};

/// Starts the mirror thread of a member. Returns after the first publish, unless the mirror is kept on
/// demand, or the store serves no data.
pub(crate) async fn start(
    member: Member,
    secrets: Arc<Secrets>,
    config: &Config,
    rules: &Rules,
    no_data: Option<NoData>,
) -> Result<MirrorThread, StartError> {
    // A mirror left by an earlier process has readers, which may be unable to request it again.
    let on_demand = config.mirror_use == MirrorUse::OnDemand
        && config.mirror_dir.is_none()
        && rules.with_sites().is_empty()
        && config.paths().mirror_link().symlink_metadata().is_err();
    let opening = match no_data {
        Some(no_data) => {
            remove_empty_mirrors(config)?;
            Opening::Never(no_data.message().to_string())
        }
        None if on_demand => Opening::OnDemand,
        None => Opening::AtStart,
    };
    let host = SharedHost::new(config, rules);
    let (rules, node) = (rules.clone(), config.node.clone());

    let shortcut = if member.has_no_peers() {
        Some(InlinePublisher::new(member.clone(), host.hurry.clone()))
    } else {
        None
    };
    let applied = match &shortcut {
        Some(shortcut) => shortcut.subscribe_to_deferred(),
        None => member.applied().into(),
    };

    let thread = MirrorThread::start(host, opening, |mirrors| {
        MemberSource::new(member, applied, secrets, rules, node, mirrors)
    })
    .await?;
    if let Some(shortcut) = shortcut {
        tokio::spawn(shortcut.run(thread.lender().clone()));
    }
    Ok(thread)
}

/// Removes the mirrors that an earlier server has left, if they show an empty store. Those of a store with data stay
/// readable, as in any outage.
fn remove_empty_mirrors(config: &Config) -> Result<(), StartError> {
    let paths = config.paths();
    let main = config.mirror_dir.clone().unwrap_or_else(|| paths.mirror_link());
    let shown = Reader::open(&main).and_then(|mut reader| reader.snapshot());
    if shown.is_ok_and(|snapshot| snapshot.revision() <= 1) {
        remove_mirrors(&paths, config.mirror_dir.as_deref())?;
    }
    Ok(())
}

struct MemberSource {
    member: Member,
    /// The revisions that this thread has to publish.
    applied: Watcher<i64>,
    secrets: Arc<Secrets>,
    key_changes: watch::Receiver<()>,
    seen_keys: KeyChangeDetector,
    rules: Rules,
    /// Since when the state has data keys whose new master key this member has not fetched.
    awaits_master_since: Option<Instant>,
    node: Option<Node>,
    /// The users and roles that the mirrors reflect, and whether the server's group could read.
    auth: Option<(Arc<Auth>, bool)>,
    /// Set after a restart while the mirror is newer than the member's state. No older revision is published
    /// until this future completes.
    catching_up: Option<BoxFuture<'static, ()>>,
}

enum Event {
    Applied,
    CaughtUp,
    KeysChanged,
}

impl Source for MemberSource {
    type Event = Event;

    fn runtime() -> io::Result<Runtime> {
        Builder::new_current_thread().enable_time().build()
    }

    async fn next_event(&mut self) -> Option<Event> {
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(self.catching_up.as_mut()) => Some(Event::CaughtUp),
            Ok(()) = self.key_changes.changed() => Some(Event::KeysChanged),
            changed = self.applied.changed() => changed.map(|()| Event::Applied),
        }
    }

    fn handle(&mut self, event: Event, mirrors: &mut Mirrors) {
        mirrors
            .metrics
            .known_revision
            .fetch_max(self.applied.get(), Relaxed);
        match event {
            // Respect the backoff: a failed attempt costs as much as a successful one.
            Event::Applied if !mirrors.main.may_try() => self.update_rights(&self.member.state(), mirrors),
            Event::Applied => self.publish(mirrors, false),
            Event::KeysChanged => {
                let has_waited = self.awaits_master_since.is_some();
                self.renew_rights(mirrors);
                if has_waited {
                    self.publish(mirrors, false);
                }
            }
            Event::CaughtUp => {
                self.catching_up = None;
                self.publish(mirrors, true);
            }
        }
    }

    fn is_current(&self) -> bool {
        self.catching_up.is_none() && !self.awaits_master() && self.member.is_current()
    }

    fn after_heartbeat(&mut self, was_removed: bool, mirrors: &mut Mirrors) {
        // A redaction changes no rights.
        if self.catching_up.is_none() {
            self.update_restore(&self.member.state(), mirrors);
        }

        let is_behind = mirrors.main.is_failing() || self.awaits_master_since.is_some();
        if was_removed || (is_behind && mirrors.main.may_try()) {
            self.publish(mirrors, was_removed);
        }
    }

    fn sites_changed(&mut self, mirrors: &mut Mirrors) {
        self.renew_rights(mirrors);
    }

    fn finish(mut self, mirrors: &mut Mirrors) {
        self.publish(mirrors, false);
    }
}

impl MemberSource {
    fn new(
        member: Member,
        applied: Watcher<i64>,
        secrets: Arc<Secrets>,
        rules: Rules,
        node: Option<Node>,
        mirrors: &mut Mirrors,
    ) -> MemberSource {
        let mut source = MemberSource {
            applied,
            catching_up: catching_up(&member, node.as_ref(), &mirrors.main),
            rules,
            awaits_master_since: None,
            node,
            auth: None,
            key_changes: secrets.changes.subscribe(),
            seen_keys: KeyChangeDetector::default(),
            secrets,
            member,
        };
        mirrors.saved.authority = RightsSource::OwnState;
        // Always start with a full copy. If the data directory was restored from a backup, its revision
        // numbers refer to a different history than those of the existing mirror.
        source.publish(mirrors, true);
        source
    }

    /// Publishes the member's current state.
    fn publish(&mut self, mirrors: &mut Mirrors, full: bool) {
        if self.catching_up.is_some()
            && (is_newer(&mirrors.main, &self.member) || is_joining(&self.member, self.node.as_ref()))
        {
            return;
        }
        self.catching_up = None;
        let state = self.member.state();
        self.update_rights(&state, mirrors);
        // The sites keep their last values, instead of failing on a secret that they cannot decrypt yet.
        let has_copy = mirrors
            .main
            .current()
            .is_some_and(|it| it.cluster_id() == self.member.cluster_id());
        if !(has_copy && self.awaits_master()) {
            publish(mirrors, self.member.cluster_id(), &state, full);
        }
    }

    fn awaits_master(&self) -> bool {
        self.awaits_master_since
            .is_some_and(|it| it.elapsed() < MAX_KEY_WAIT)
    }

    fn update_restore(&self, state: &State, mirrors: &mut Mirrors) {
        let user = self.node.as_ref().map(Node::host_user);
        let roles = self.rules.roles();
        mirrors.set_restore(last_restore(
            state,
            self.member.cluster_id(),
            user.as_deref(),
            &roles,
        ));
    }

    fn renew_rights(&mut self, mirrors: &mut Mirrors) {
        self.auth = None;
        self.update_rights(&self.member.state(), mirrors);
    }

    fn update_rights(&mut self, state: &State, mirrors: &mut Mirrors) {
        let auth = state.auth();
        let is_open = group_may_read(auth, self.node.as_ref().map(Node::host_user).as_deref())
            && (auth.is_enabled() || !self.member.is_outdated(auth));
        let is_reflected = |known: &(Arc<Auth>, bool)| Arc::ptr_eq(&known.0, auth) && known.1 == is_open;
        // The rights of a member that is catching up are older than the data in its mirrors.
        if self.catching_up.is_some()
            || !self.seen_keys.has_changed(state) && self.auth.as_ref().is_some_and(is_reflected)
        {
            return;
        }
        let since = self.awaits_master_since.unwrap_or_else(Instant::now);
        self.awaits_master_since = self.secrets.lacks_new_master_key(state).then_some(since);
        let readable = |role: &String| Some((role.clone(), self.keys_of_local_role(auth, role)?));
        let rights = Rights {
            is_assumed: false,
            is_etcd: false,
            readable: KeyRanges::all(),
            roles: self
                .rules
                .roles_with_sites()
                .iter()
                .filter_map(readable)
                .collect(),
            auth_enabled: auth.is_enabled(),
            has_releases: auth.has_releases(),
            redacted_before: 0,
            restore: None,
        };
        self.update_restore(state, mirrors);
        // The group must not see the owner's keys, neither when it is admitted nor when it is excluded.
        if is_open {
            mirrors.offer_keys(&self.keys(state, is_open));
            mirrors.set_rights(&rights, is_open);
        } else {
            mirrors.set_rights(&rights, is_open);
            mirrors.offer_keys(&self.keys(state, is_open));
        }
        self.auth = Some((auth.clone(), is_open));

        if self.awaits_master_since.is_none() {
            mirrors.applied_rights = Some(AppliedRights::of(state));
        } else {
            mirrors.applied_rights = None;
        }
    }

    /// Like [`keys_of_role`]. The rights of the server's group bound those of a web server's user.
    fn keys_of_local_role(&self, auth: &Auth, role: &str) -> Option<KeyRanges> {
        if WebRole::parse(role).is_none() {
            return keys_of_role(auth, role);
        }
        let group = Caller {
            user: self.node.as_ref().map(Node::host_user),
            ..Caller::default()
        };
        keys_of_narrowed(auth, group, role)
    }

    fn keys(&self, state: &State, is_open: bool) -> HostKeys {
        let (auth, node) = (state.auth(), self.node.as_ref());
        // A member that joins replays the time before authentication.
        let needs_grants = auth.is_enabled() || node.is_some_and(|it| !it.is_founding);
        let user = node.map(Node::host_user);
        let keys =
            self.secrets
                .data_keys_for_host(state, &self.rules.roles_with_sites(), needs_grants, |it| {
                    Some(
                        !needs_grants
                            || !is_open
                            || main_mirror_gets_data_keys(auth, user.as_deref(), !self.rules.is_empty(), it),
                    )
                });
        self.secrets.record_mirrored_keys(&keys);
        keys
    }
}

/// Returns a future that completes when the member has caught up, if the existing mirror is ahead of it.
///
/// After a crash, a member learns only from a leader that the last entries of its log are committed. Readers
/// have already seen those entries in the mirror, so they must not disappear in the meantime.
fn catching_up(
    member: &Member,
    node: Option<&Node>,
    writer: &MirrorWriter,
) -> Option<BoxFuture<'static, ()>> {
    // A single member has applied its whole log. If it is behind the mirror, its data directory was restored
    // from a copy.
    if !is_joining(member, node) && (!is_newer(writer, member) || member.members().len() == 1) {
        return None;
    }
    // A nonzero generation makes local writes wait for the mirror.
    let generation = writer.current()?.generation();
    writer
        .progress()
        .update(|progress| progress.generation = generation);
    let member = member.clone();
    Some(async move { member.ready().await }.boxed())
}

/// Returns whether a member still replays the time before it joined, which its host's programs must not read.
fn is_joining(member: &Member, node: Option<&Node>) -> bool {
    node.is_some_and(|it| it.has_joined)
        && member
            .members()
            .iter()
            .all(|it| it.id != member.status().member_id || !it.started)
}

/// Returns whether the mirror belongs to the member's store and is ahead of its state.
fn is_newer(writer: &MirrorWriter, member: &Member) -> bool {
    writer.current().is_some_and(|published| {
        published.cluster_id() == member.cluster_id() && published.revision() > member.state().revision()
    })
}
