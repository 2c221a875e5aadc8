//! Makes this machine match a join token: its cluster, the members' addresses, its role and its rights.
//!
//! The token comes from `cfgctl join`, or from the server's environment, in which case the join is *automatic*.
//! The role is that of a member, which replicates the store, or of an application host, which only runs an agent. A
//! [`Node`] is the machine's own record of its identity in a cluster.
//!
//! A machine that the token's cluster does not know *enrolls* with a new identity, and one that it knows *updates* its
//! identity. Both are prepared while the old server still runs, and return the [`CommitFn`] that switches to the new
//! files.
//!
//! To *set aside* a store is to move its files to a folder `set-aside/`. An *ephemeral* identity is one that the
//! cluster may forget when its machine is gone.

use std::path::Path;
use std::sync::Arc;

use cfgstore_client::{ErrorKind, Result};
use cfgstore_common::join_abbreviated;
use cfgstore_common::namespace::{CHANGE_PREFIX, QUEUE_JOBS_INFIX, is_reserved};
use cfgstore_host::host::report::{host_name, needs_of_programs};
use cfgstore_join::enroll::{self, DiscoveredCluster};
use cfgstore_join::local::{JoinClusterRequest, RoleChangeResponse, disable_console};
use cfgstore_join::{Address, IdentityFolder, Kind, Node, Token, check_name, dial, pb};
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_server::Context;
use cfgstore_store::{Range, Record, State};

use super::automatic::environment_token_id;
use super::commands::{CommitFn, check_other_protocols};
use super::settings::Settings;
use super::wording::{JoinError, JoinWarning, flags_error, request_error, request_error_with_hint};
use super::{Host, RunningServer};

/// Names the kinds of data in a host's own store that joining would set aside, or returns `None` if it has none.
///
/// Registered services do not count, because the host registers them again. Roles do not count either: the roles that
/// the host's `--local-access` rules need come with the token.
pub(super) fn describe_store_content(state: &State) -> Option<String> {
    // As in etcd, a range from and to a zero byte covers all keys.
    let all_keys = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Range::default()
    };
    let records = state
        .range(&all_keys)
        .map(|found| found.records)
        .unwrap_or_default();

    let services = cfgstore_client::services::PREFIX.as_bytes();
    let is_service = |record: &Record| record.lease() != 0 && record.key().starts_with(services);
    let is_ordinary = |record: &Record| !is_reserved(record.key()) && !is_service(record);
    let is_job = |record: &Record| {
        record
            .key()
            .windows(QUEUE_JOBS_INFIX.len())
            .any(|part| part == QUEUE_JOBS_INFIX)
    };
    let has_prefix = |prefix: &[u8]| records.iter().any(|record| record.key().starts_with(prefix));
    let kinds = [
        ("keys", records.iter().any(is_ordinary)),
        ("schemas", state.schemas().next().is_some()),
        ("protection", has_prefix(b"/_cfgstore/protect/")),
        ("change sets", has_prefix(CHANGE_PREFIX)),
        ("jobs", records.iter().any(is_job)),
        ("notification rules", state.notifications().next().is_some()),
        ("users", state.auth().users().next().is_some()),
    ];

    let present = kinds.into_iter().filter(|(_, is_present)| *is_present);
    let names = Vec::from_iter(present.map(|(name, _)| name));
    if names.is_empty() {
        return None;
    }
    Some(names.join(", "))
}

/// How the cluster of a token relates to a machine that has joined some cluster before.
pub(super) struct ClusterRelation {
    /// Whether it is another cluster than the machine's own. A restored copy counts as another cluster for as long as
    /// the original still works.
    pub is_foreign: bool,
    /// The cluster's record of the machine, or why it has none.
    record: Result<pb::Enrolled>,
}

impl ClusterRelation {
    /// Returns whether the cluster has the machine's CA, and so is its own cluster or a restored copy of that. This
    /// holds if the cluster has a record of the machine, or has answered that the machine is not registered.
    fn is_related(&self) -> bool {
        self.record.as_ref().err().is_none_or(enroll::is_unregistered)
    }
}

/// Asks the token's cluster whether it has issued this machine's certificate and still knows the machine.
pub(super) async fn query_cluster_relation(
    folder: &IdentityFolder,
    node: &Node,
    cluster: &DiscoveredCluster,
) -> Result<ClusterRelation> {
    if !cluster.has_issued_identity(folder).await? {
        return Ok(ClusterRelation {
            is_foreign: true,
            record: Err(request_error("it has another CA")),
        });
    }
    let record = match enroll::check_registration(folder, cluster.endpoints()).await {
        Err(error) if !enroll::is_unregistered(&error) => return Err(error),
        record => record,
    };

    // A restore changes a cluster's id. If the id differs, or is unknown (0) because the machine has no record, the
    // cluster is foreign only if the machine's former members still work under another id.
    let cluster_id = record.as_ref().map_or(0, |record| record.cluster_id);
    let is_foreign = cluster_id != node.cluster_id
        && enroll::find_working_cluster_id(folder, &node.endpoints())
            .await
            .is_some_and(|own_id| own_id != cluster_id);
    Ok(ClusterRelation { is_foreign, record })
}

/// One attempt to follow a token.
struct JoinAttempt<'a> {
    host: &'a Host,
    /// The server that got the command, or `None` if the host joins automatically.
    running: Option<&'a RunningServer>,
    request: JoinClusterRequest,
    token: Token,
    /// The token's cluster.
    cluster: DiscoveredCluster,
    /// The id of the token in the server's environment, or empty. The new identity records it as already used, so that
    /// this token does not undo a `cfgctl join` at the next start.
    environment_token: String,
}

/// Carries out a join up to the switch of files. Returns the step that completes it, or `None` if the server need not
/// restart. `running` is `None` if the host joins automatically. `changed` collects the warnings and the changed roles.
pub(super) async fn prepare_join(
    host: &Host,
    request: JoinClusterRequest,
    running: Option<&RunningServer>,
    changed: &mut RoleChangeResponse,
) -> Result<Option<CommitFn>> {
    let attempt = JoinAttempt::new(host, request, running).await?;
    match host.node()? {
        // A machine without an identity has no previous name or address to inherit.
        None => attempt.enroll_keeping_data_keys(None).await.map(Some),
        Some(node) => attempt.join_again(node, changed).await,
    }
}

/// Joins the token's cluster with a new identity, whatever this machine has been. Returns the step that completes that.
pub(super) async fn prepare_new_identity(host: &Host, request: JoinClusterRequest) -> Result<CommitFn> {
    let no_command = None;
    JoinAttempt::new(host, request, no_command)
        .await?
        .enroll(None)
        .await
}

impl<'a> JoinAttempt<'a> {
    async fn new(
        host: &'a Host,
        request: JoinClusterRequest,
        running: Option<&'a RunningServer>,
    ) -> Result<JoinAttempt<'a>> {
        let token = request.checked_token()?;
        host.flags.check_for_joining().map_err(flags_error)?;
        Ok(JoinAttempt {
            cluster: enroll::discover(&token).await?,
            environment_token: environment_token_id().unwrap_or_default(),
            host,
            running,
            request,
            token,
        })
    }

    fn is_automatic(&self) -> bool {
        self.running.is_none()
    }

    /// Returns the member that runs on this machine, if there is one.
    fn running_member(&self) -> Option<&Arc<Context>> {
        self.running.and_then(RunningServer::context)
    }

    /// Follows the token on a machine that has an identity already. It updates that identity if the cluster knows it
    /// and the name stays, and otherwise enrolls with a new one.
    async fn join_again(&self, node: Node, changed: &mut RoleChangeResponse) -> Result<Option<CommitFn>> {
        let relation = self.query_cluster_relation(&node).await?;
        let is_related = relation.is_related();
        let ClusterRelation { is_foreign, record } = relation;
        let working_member = self.running_member().filter(|ctx| ctx.member.is_current());

        // A working member must leave its cluster properly before it joins an unrelated one. The members of a cluster
        // that a restore has replaced may all just move to the restored one.
        let must_leave = !is_related && working_member.is_some_and(|ctx| ctx.member.members().len() > 1);
        if is_foreign && (must_leave || !self.request.set_aside) {
            let endpoints = self.cluster.endpoints();
            return Err(JoinError::OtherCluster {
                endpoints,
                node: &node,
                must_leave,
            }
            .into());
        }

        // Another name needs a new identity, which a working member cannot get.
        let mut is_renamed =
            (self.request.name.as_ref()).is_some_and(|name| !name.eq_ignore_ascii_case(&node.name));
        if is_renamed && record.is_ok() && working_member.is_some() {
            changed.warnings.push(JoinWarning::MemberKeepsName.to_string());
            is_renamed = false;
        }
        // The old identity stays registered, unless a restore has stopped its cluster.
        let stays_in_old_cluster = is_foreign && !node.is_superseded;
        let stays_under_old_name = is_renamed && record.is_ok();
        if stays_in_old_cluster || stays_under_old_name {
            changed
                .warnings
                .push(JoinWarning::StillListed { node: &node }.to_string());
        }

        match record {
            Ok(record) if !is_renamed => return self.update_or_enroll(&node, record, changed).await,
            // Without a command, a machine that the cluster has removed must not come back under a new identity.
            Err(error) if self.is_automatic() && !self.host.may_rejoin(&node, error.kind) => {
                return Err(error);
            }
            _ => {}
        }

        // The machine needs a new identity.
        if self.request.keep_rights {
            return Err(JoinError::NoRightsToKeep.into());
        }
        if is_related {
            return self
                .enroll_keeping_data_keys(unless_ephemeral(&node))
                .await
                .map(Some);
        }
        // In an unrelated cluster, the machine keeps neither its name nor the console that the old administrator
        // enabled.
        let commit = self.enroll(None).await?;
        let dir = self.host.data_dir.clone();
        Ok(Some(Box::new(move || commit().map(|()| disable_console(&dir)))))
    }

    /// Updates the identity that the cluster knows, or enrolls if that identity turns out to be unusable.
    async fn update_or_enroll(
        &self,
        node: &Node,
        record: pb::Enrolled,
        changed: &mut RoleChangeResponse,
    ) -> Result<Option<CommitFn>> {
        let error = match self.update_identity(node.clone(), record, changed).await {
            Ok(commit) => return Ok(commit),
            Err(error) => error,
        };

        // The cluster answers `Conflict` if a token would change a known machine without a command. This disk may be a
        // clone of another machine's, and must not change that machine's identity. So it enrolls with a new identity.
        // If the old one is no longer used, the cluster forgets it.
        if self.is_automatic() && error.kind == ErrorKind::Conflict {
            return self.enroll(None).await.map(Some);
        }
        // A removed member's record is deleted shortly after the removal, possibly between `query_cluster_relation` and
        // `update_identity`. If a second look confirms that the record is gone, enroll anew.
        if !self.is_automatic() && enroll::is_unregistered(&error) {
            let record =
                enroll::check_registration(&self.host.identity_folder(), self.cluster.endpoints()).await;
            if record.as_ref().is_err_and(enroll::is_unregistered) {
                return self.enroll(unless_ephemeral(node)).await.map(Some);
            }
        }
        Err(error)
    }

    /// Calls [`query_cluster_relation`], and corrects one wrong diagnosis. If members have swapped or changed their
    /// addresses, they fail each other's TLS checks, and the member's own cluster looks foreign. For a member whose
    /// token is from its own CA, this reports the real problem: the cluster has no majority.
    async fn query_cluster_relation(&self, node: &Node) -> Result<ClusterRelation> {
        let folder = self.host.identity_folder();
        let found = query_cluster_relation(&folder, node, &self.cluster).await;
        let is_cut_off = self.running_member().is_some_and(|ctx| !ctx.member.is_current());
        if node.kind != Kind::Member || self.request.set_aside || !folder.trusts(&self.token) {
            return found;
        }

        // From here on, this is a member with a token from its own CA.
        let endpoints = self.cluster.endpoints();
        if found.as_ref().is_err_and(|error| error.kind == ErrorKind::Tls) {
            return Err(JoinError::NoMajority { endpoints }.into());
        }
        // A member at a new address can still win an election, although the others cannot reach it. So check its
        // address too, even if it does not seem cut off.
        let has_moved = || node.address.as_ref().is_some_and(|address| !address.is_local());
        if !is_cut_off && !has_moved() {
            return found;
        }
        let relation = found.map_err(|error| error.with_hint(enroll::MAJORITY_MOVED_HINT))?;
        if relation.is_foreign && !relation.is_related() {
            return Err(JoinError::NoMajority { endpoints }.into());
        }
        Ok(relation)
    }

    /// Returns where a member is to listen, or `None` if the token is not for a member. If the request names no address
    /// or no host, that comes from the `present` address, or else from this machine's connection to the cluster.
    fn member_address(&self, present: Option<&Address>) -> Result<Option<Address>> {
        let chosen = self.request.address.as_ref().or(present);
        let mut address = chosen.cloned().unwrap_or_default();
        if address.host.is_empty() {
            address.host = match present {
                Some(present) => present.host.clone(),
                None => self.cluster.own_ip.to_string(),
            };
        }
        address.check()?;
        Ok((self.token.kind == Kind::Member).then_some(address))
    }

    /// Fails unless the server could start with the `desired` identity. Returns whether the members can probe its ports
    /// before they admit it, which they cannot while the running member occupies those ports.
    async fn check_startable(&self, desired: &Node) -> Result<bool> {
        if let (Kind::Host, Some(flag)) = (desired.kind, self.host.flags.listener_of_members()) {
            return Err(JoinError::MemberOnlyFlag { flag }.into());
        }
        if let Some(running) = self.running {
            check_other_protocols(running)?;
        }
        check_name(&desired.name)?;
        // The cluster changes first. With a full disk here, it would keep a role or rights that this machine cannot
        // record.
        data_dir::check_free_space(&self.host.data_dir)?;
        self.host.build_settings(Some(desired)).map_err(request_error)?;

        // The running member may itself hold the wanted ports.
        let present_address = self.host.node()?.and_then(|node| node.address);
        let (Some(present_address), Some(wanted)) = (present_address, &desired.address) else {
            return Ok(true);
        };
        if present_address.ports() != wanted.ports() || enroll::bind_member_ports(wanted).await.is_ok() {
            return Ok(true);
        }
        // The ports cannot be probed, so at least make sure that a new address leads to this machine.
        if present_address != *wanted && !wanted.is_local() && !wanted.is_forwarded_here().await {
            return Err(JoinError::ForeignAddress { host: &wanted.host }.into());
        }
        Ok(false)
    }

    /// Registers a new identity, by default with the name and address of the `previous` one.
    async fn enroll(&self, previous: Option<&Node>) -> Result<CommitFn> {
        // A single host has a store of its own, but no identity. Its content is lost unless it is empty or set aside.
        let single_host = self.running_member().filter(|ctx| ctx.config.node.is_none());
        let store_to_check = match single_host {
            Some(ctx) if !self.request.set_aside => Some(SingleHostStore::of(ctx)),
            _ => None,
        };
        if let Some(store) = &store_to_check {
            store.check_empty()?;
        }

        let desired = self.new_identity(previous)?;
        let can_probe_ports = self.check_startable(&desired).await?;
        // The cluster is told which rights the local programs need, so that working sites keep them. That is skipped
        // for a new machine, which has no such sites, and for one that joins automatically, which must follow its token
        // in any case.
        let required_rights = match self.host.node()? {
            Some(node) if !self.is_automatic() => self.required_rights(&node)?,
            _ => pb::JoinRequest::default(),
        };
        let staged = data_dir::create_staging_dir(&self.host.data_dir, StagingPurpose::Join)?;
        self.cluster
            .join(
                &IdentityFolder::of_host(&staged),
                desired,
                can_probe_ports,
                &required_rights,
            )
            .await?;

        let paths_of_single_host = single_host.map(|ctx| ctx.config.paths());
        Ok(Box::new(move || {
            // The store may have been written to until the server stopped.
            if let Some(store) = &store_to_check {
                store.check_empty()?;
            }
            // The sites of a single host keep their saved values until the cluster has their environments.
            for folder in paths_of_single_host
                .iter()
                .flat_map(cfgstore_link_values::disk::SavedFolder::list_all)
            {
                folder.mark_copies_as_fallback().map_err(|error| {
                    request_error(format!("cannot keep the values of the linked sites: {error}"))
                })?;
            }
            data_dir::commit_staged(&staged, ReplaceScope::Store)?;
            if let Some(store) = &store_to_check {
                store.discard_if_unused();
            }
            Ok(())
        }))
    }

    /// Returns the identity for which this machine asks the cluster.
    fn new_identity(&self, previous: Option<&Node>) -> Result<Node> {
        let chosen_name = self.request.name.as_ref().or(previous.map(|node| &node.name));
        let name = chosen_name.cloned().unwrap_or_else(host_name);
        let previous_address = previous.and_then(|node| node.address.as_ref());
        Ok(Node {
            kind: self.token.kind,
            name,
            address: self.member_address(previous_address.filter(|address| address.is_local()))?,
            // This is a placeholder, because an agent's settings need some member. The response has the real ones.
            members: vec![Address {
                host: self.cluster.own_ip.to_string(),
                ..Address::default()
            }],
            is_ephemeral: self.is_automatic() && self.token.kind == Kind::Host,
            environment_token: self.environment_token.clone(),
            ..Node::default()
        })
    }

    /// Like [`JoinAttempt::enroll`], but an application host that joins automatically keeps the keys that decrypt its
    /// secrets, because a restored cluster may lack them. The agent drops them once a member reports that it has no
    /// permission for them.
    async fn enroll_keeping_data_keys(&self, previous: Option<&Node>) -> Result<CommitFn> {
        let commit = self.enroll(previous).await?;
        let dir = &self.host.data_dir;
        if self.is_automatic()
            && self.token.kind == Kind::Host
            && let Ok(keys) = std::fs::read(dir.join(data_dir::LAST_KEYS))
        {
            let staged = StagingPurpose::Join.path(dir).join(data_dir::LAST_KEYS);
            cfgstore_os::replace_file(&staged, &keys, 0o600)
                .map_err(|error| data_dir::Error(staged, error))?;
        }
        Ok(commit)
    }

    /// Returns the part of a request that describes what runs on this machine, and so which rights it needs.
    fn required_rights(&self, node: &Node) -> Result<pb::JoinRequest> {
        let needs = match self.host.build_settings(Some(node)).map_err(request_error)? {
            Settings::Member(config, _) => needs_of_programs(&config.host),
            Settings::Agent(config, _) => needs_of_programs(&config.host),
        };
        let (rule_roles, linked_environments) = needs.map_err(request_error)?;
        Ok(pb::JoinRequest {
            member_id: self.running.map_or(0, RunningServer::member_id),
            rule_roles,
            linked_environments,
            ..Default::default()
        })
    }

    /// Changes an identity that the cluster knows. `record` is the cluster's present record of it. Returns `None` if
    /// the server need not restart.
    async fn update_identity(
        &self,
        node: Node,
        record: pb::Enrolled,
        changed: &mut RoleChangeResponse,
    ) -> Result<Option<CommitFn>> {
        let folder = self.host.identity_folder();
        let is_following = self.running.is_some_and(RunningServer::is_following);
        let desired = self.updated_identity(&node, &record)?;
        self.check_lost_address(&node, &desired).await?;
        // Demoting one of three members leaves a cluster that tolerates no failure. It needs confirmation, because it
        // is easy to paste the wrong token, or to run one command on every machine.
        let is_demoted = node.kind == Kind::Member && desired.kind == Kind::Host;
        if is_demoted && record.members.len() == 3 && !self.request.set_aside {
            return Err(JoinError::MemberStillNeeded { name: &node.name }.into());
        }

        // Only a member has an address, so equal addresses also mean equal roles (member or application host). A member
        // that moves counts as having a new role. The `roles` of a record are something else: its access rights.
        let keeps_role = desired.address == node.address;
        let has_used_token = keeps_role && record.token_id == self.token.id();
        let enrolled = if self.request.keep_rights || has_used_token {
            record.clone()
        } else {
            self.use_token(&node, &desired).await?
        };
        changed.granted = role_difference(&enrolled, &record);
        changed.revoked = role_difference(&record, &enrolled);
        changed.set_rotation(enrolled.rotation.clone());

        // A new role needs a new store. So does a member that the cluster adds anew, which shows in the response: only
        // a joining member gets the keychain with the cluster's CA.
        if !keeps_role || !enrolled.keychain.is_empty() {
            let staged = data_dir::create_staging_dir(&self.host.data_dir, StagingPurpose::New)?;
            let staged_folder = IdentityFolder::of_host(&staged);
            folder.copy_as_agent(node, &staged_folder)?;
            staged_folder.save_enrolled(enrolled, desired)?;
            let dir = self.host.data_dir.clone();
            return Ok(Some(Box::new(move || {
                data_dir::commit_staged(&staged, ReplaceScope::Store)?;
                erase_master_keys(&dir);
                Ok(())
            })));
        }

        // A member keeps its own files current. An agent restarts after any change, so that its mirror has the new
        // rights when the command returns.
        let is_unchanged = is_following
            && enrolled.roles == record.roles
            && enrolled.cluster_id == node.cluster_id
            && desired.environment_token == node.environment_token;
        if node.kind == Kind::Member || is_unchanged {
            return Ok(None);
        }
        Ok(Some(Box::new(move || {
            folder.save_enrolled(enrolled, desired).map(drop)
        })))
    }

    /// Returns the machine's identity as the token and the request want it.
    fn updated_identity(&self, node: &Node, record: &pb::Enrolled) -> Result<Node> {
        let mut desired = Node {
            members: record.members.iter().cloned().map(Address::from).collect(),
            environment_token: self.environment_token.clone(),
            ..node.clone()
        };
        if !self.request.keep_rights {
            desired.kind = self.token.kind;
            desired.address = self.member_address(node.address.as_ref())?;
            desired.is_ephemeral &= desired.kind == Kind::Host;
        }
        Ok(desired)
    }

    /// Asks the cluster for the token's role and rights, and returns its new record of the machine.
    async fn use_token(&self, node: &Node, desired: &Node) -> Result<pb::Enrolled> {
        let can_probe_ports = self.check_startable(desired).await?;
        let required_rights = self.required_rights(node)?;
        // The request goes to the other members first, and to this member's old address last.
        let at_old_address = Node {
            address: node.address.clone(),
            ..desired.clone()
        };
        let members = at_old_address.endpoints_with_own_last();
        // In this request, `is_ephemeral` has another meaning: the machine joins automatically, without a command. The
        // cluster then refuses any change to the identity.
        let requested_node = Node {
            is_ephemeral: self.is_automatic(),
            ..desired.clone()
        };
        let folder = self.host.identity_folder();
        let is_registered = true;
        (self.cluster)
            .send_join_request(
                &folder,
                &requested_node,
                members,
                can_probe_ports,
                (&required_rights, is_registered),
            )
            .await
    }

    /// Fails if a member has lost its address, and the request gives it no other.
    async fn check_lost_address(&self, node: &Node, desired: &Node) -> Result<()> {
        if let Some(lost) = find_lost_address(node, self.running).await?
            && self.request.address.is_none()
            && desired.address == node.address
        {
            let own_ip = self.cluster.own_ip;
            return Err(JoinError::LostAddress {
                host: &lost.host,
                own_ip,
            }
            .into());
        }
        Ok(())
    }
}

/// The store of a single host that joins without `--set-aside`. The join fails if this store has any content to lose.
struct SingleHostStore {
    ctx: Arc<Context>,
    /// The list of its environments, for the refusal.
    environments: String,
}

impl SingleHostStore {
    fn of(ctx: &Arc<Context>) -> SingleHostStore {
        let environments = join_abbreviated(ctx.member.state().environments().map(ToString::to_string));
        SingleHostStore {
            ctx: ctx.clone(),
            environments,
        }
    }

    fn check_empty(&self) -> Result<()> {
        let Some(content) = describe_store_content(&self.ctx.member.state()) else {
            return Ok(());
        };
        Err(JoinError::StoreNotEmpty {
            content: &content,
            environments: &self.environments,
        }
        .into())
    }

    /// Deletes a store that nobody has used, because its log has still reserved tens of megabytes.
    fn discard_if_unused(&self) {
        let state = self.ctx.member.state();
        if state.revision() <= 1 && state.auth().roles().next().is_none() {
            data_dir::discard_store(&self.ctx.config.data_dir);
        }
    }
}

/// Returns `node` as the identity whose name and address a new one inherits, or `None` if it is ephemeral.
fn unless_ephemeral(node: &Node) -> Option<&Node> {
    if node.is_ephemeral { None } else { Some(node) }
}

/// Returns the roles that `record` has and `other` lacks.
fn role_difference(record: &pb::Enrolled, other: &pb::Enrolled) -> Vec<String> {
    record
        .roles
        .iter()
        .filter(|role| !other.roles.contains(role))
        .cloned()
        .collect()
}

/// Deletes the master keys of a former member. They decrypt every secret, so no copy should stay behind. Nothing is lost,
/// because the cluster lets a member go only if another one has these keys.
pub(super) fn erase_master_keys(dir: &Path) {
    let _ = std::fs::remove_dir_all(dir.join(data_dir::MASTER_KEYS));
}

/// Returns the address of a member that is cut off from its cluster, if its machine does not have that address.
///
/// The member has then either moved, or is the copy of one that still runs there. The latter is an error.
pub(super) async fn find_lost_address<'a>(
    node: &'a Node,
    running: Option<&RunningServer>,
) -> Result<Option<&'a Address>> {
    let is_cut_off = running
        .and_then(RunningServer::context)
        .is_some_and(|ctx| !ctx.member.has_leader());
    let Some(address) = &node.address else {
        return Ok(None);
    };
    if !is_cut_off || address.is_local() {
        return Ok(None);
    }
    if dial(&address.with_port(address.peer_port)).await.is_ok() {
        return Err(request_error_with_hint(enroll::duplicate_identity_message(
            &node.name,
        )));
    }
    Ok(Some(address))
}
