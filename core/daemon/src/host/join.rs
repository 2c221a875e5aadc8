//! Makes this machine match a token: its cluster, the members' addresses, its role and its rights.

use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_common::listed;
use cfgstore_common::namespace::{CHANGE_PREFIX, JOBS, is_reserved};
use cfgstore_join::enroll::{self, Cluster};
use cfgstore_join::local::{Changed, Join, close_console};
use cfgstore_join::{Address, Folder, Kind, Node, Token, check_name, dial, pb};
use cfgstore_os::data_dir::{self, Replace, Stage};
use cfgstore_server::{host_name, needs_of_programs};
use cfgstore_store::{Range, Record, State};

use super::automatic::token_of_environment;
use super::commands::{Commit, check_clients, invalid, refused};
use super::settings::Settings;
use super::{Host, Running};

/// Names what joining would set aside. The host registers its services again, and its local access rules keep their roles
/// through the token.
pub(super) fn own_content(state: &State) -> Option<String> {
    let all = Range {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Range::default()
    };
    let services = cfgstore_client::services::PREFIX.as_bytes();
    let is_own = |it: &Record| !(is_reserved(it.key()) || it.lease() != 0 && it.key().starts_with(services));
    let records = state.range(&all).map(|it| it.records).unwrap_or_default();
    let has_prefix = |prefix: &[u8]| records.iter().any(|it| it.key().starts_with(prefix));
    let is_job = |it: &Record| it.key().windows(JOBS.len()).any(|part| part == JOBS);
    let kinds = [
        ("keys", records.iter().any(is_own)),
        ("schemas", state.schemas().next().is_some()),
        ("protection", has_prefix(b"/_cfgstore/protect/")),
        ("change sets", has_prefix(CHANGE_PREFIX)),
        ("jobs", records.iter().any(is_job)),
        ("notification rules", state.notifications().next().is_some()),
        ("users", state.auth().users().next().is_some()),
    ];
    let found = Vec::from_iter(kinds.iter().filter(|it| it.1).map(|it| it.0));
    (!found.is_empty()).then(|| found.join(", "))
}

/// How the cluster of a token relates to a machine that has joined.
pub(super) struct Relation {
    /// A restored copy is another cluster too, as long as the machine's own one still works.
    pub is_foreign: bool,
    /// The cluster's record of the machine, or why it has none.
    record: Result<pb::Enrolled>,
}

pub(super) async fn relation(folder: &Folder, node: &Node, cluster: &Cluster) -> Result<Relation> {
    if !cluster.has_issued(folder).await? {
        return Ok(Relation {
            is_foreign: true,
            record: Err(refused("it has another CA")),
        });
    }
    let record = match enroll::check(folder, cluster.endpoints()).await {
        Err(error) if !enroll::is_unregistered(&error) => return Err(error),
        record => record,
    };
    let id = record.as_ref().map_or(0, |it| it.cluster_id);
    let is_foreign = id != node.cluster_id
        && enroll::working_cluster(folder, &node.endpoints())
            .await
            .is_some_and(|own| own != id);
    Ok(Relation { is_foreign, record })
}

struct Joining<'a> {
    host: &'a Host,
    running: Option<&'a Running>,
    request: Join,
    token: Token,
    cluster: Cluster,
    /// A command overrules the token that the server was started with.
    environment_token: String,
}

/// Returns the step that completes the change, if the server must restart for it. A host that joins by itself passes no
/// server.
pub(super) async fn prepare(
    host: &Host,
    request: Join,
    running: Option<&Running>,
    changed: &mut Changed,
) -> Result<Option<Commit>> {
    let token = request.checked_token()?;
    host.flags.check_for_joining().map_err(refused)?;
    let joining = Joining {
        cluster: enroll::discover(&token).await?,
        environment_token: token_of_environment()
            .ok()
            .flatten()
            .map(|it| it.id())
            .unwrap_or_default(),
        host,
        running,
        request,
        token,
    };
    let Some(node) = host.node()? else {
        return joining.enroll_with_keys(None).await.map(Some);
    };
    let Relation { is_foreign, record } = joining.relation(&node).await?;
    let working = running
        .and_then(Running::context)
        .filter(|it| it.member.is_current());
    // The members of a cluster that a restore has replaced may all leave it.
    let is_related = record.as_ref().err().is_none_or(enroll::is_unregistered);
    let is_needed = !is_related && working.is_some_and(|it| it.member.members().len() > 1);
    if is_foreign && (is_needed || !joining.request.set_aside) {
        let message = cause!(
            "the token is for another cluster ({}) than this host's ({})",
            joining.cluster.endpoints().join(", "),
            node.endpoints().join(", ")
        );
        let step = if is_needed {
            "first run `cfgctl leave`"
        } else {
            "add --set-aside"
        };
        return Err(invalid(message.hint(format!("to move this host there, {step}"))));
    }
    let mut is_renamed = joining
        .request
        .name
        .as_ref()
        .is_some_and(|it| !it.eq_ignore_ascii_case(&node.name));
    if is_renamed && record.is_ok() && working.is_some() {
        changed
            .warnings
            .push("a member keeps its name; to change that, first run `cfgctl leave`".to_owned());
        is_renamed = false;
    }
    if is_foreign && !node.is_superseded || is_renamed && record.is_ok() {
        changed.warnings.push(format!(
            "the cluster at {} still lists {1}; unless this machine is a copy of that one, run `cfgctl cluster remove {1}` there",
            node.endpoints().join(", "),
            node.name
        ));
    }
    match record {
        Ok(record) if !is_renamed => match joining.update(node.clone(), record, changed).await {
            // This disk may be a copy, whose new token must not change the original. An unused identity is forgotten.
            Err(error) if running.is_none() && error.kind == ErrorKind::Conflict => {
                joining.enroll(None).await.map(Some)
            }
            // The leader deletes the record of a removed member a little later, which may be just now.
            Err(error)
                if running.is_some()
                    && enroll::is_unregistered(&error)
                    && enroll::check(&host.folder(), joining.cluster.endpoints())
                        .await
                        .is_err_and(|it| enroll::is_unregistered(&it)) =>
            {
                joining
                    .enroll(Some(&node).filter(|it| !it.is_ephemeral))
                    .await
                    .map(Some)
            }
            result => result,
        },
        Err(error) if running.is_none() && !host.may_return(&node, error.kind) => Err(error),
        _ if joining.request.keep_rights => Err(invalid(
            cause!("the cluster does not know this host, so it has no rights to keep")
                .hint("omit --keep-rights, and use a token with the --prefix and --env that it needs"),
        )),
        _ if is_related => joining
            .enroll_with_keys(Some(&node).filter(|it| !it.is_ephemeral))
            .await
            .map(Some),
        _ => {
            let (commit, dir) = (joining.enroll(None).await?, host.data_dir.clone());
            Ok(Some(Box::new(move || commit().map(|()| close_console(&dir)))))
        }
    }
}

impl Joining<'_> {
    /// Members that have swapped their addresses fail each other's checks, as those of another cluster would.
    async fn relation(&self, node: &Node) -> Result<Relation> {
        let folder = self.host.folder();
        let found = relation(&folder, node, &self.cluster).await;
        let is_cut_off = self
            .running
            .and_then(Running::context)
            .is_some_and(|it| !it.member.is_current());
        // A member that has moved can still win an election, although the others cannot pass a call on to it.
        let has_moved = || node.address.as_ref().is_some_and(|it| !it.is_local());
        match found {
            found if node.kind != Kind::Member || self.request.set_aside || !folder.trusts(&self.token) => {
                return found;
            }
            Err(error) if error.kind == ErrorKind::Tls => {}
            found if !is_cut_off && !has_moved() => return found,
            Ok(Relation {
                is_foreign: true,
                record: Err(error),
            }) if !enroll::is_unregistered(&error) => {}
            found => return found.map_err(|it| it.with_hint(enroll::MAJORITY_HAS_MOVED)),
        }
        let message = cause!(
            "the token is for this cluster, but no majority answers at {}",
            self.cluster.endpoints().join(", ")
        );
        Err(Error::new(
            ErrorKind::Unavailable,
            message.hint(enroll::MAJORITY_HAS_MOVED),
        ))
    }

    /// Returns where a member is to listen.
    fn address(&self, present: Option<&Address>) -> Result<Option<Address>> {
        let mut address = self
            .request
            .address
            .as_ref()
            .or(present)
            .cloned()
            .unwrap_or_default();
        if address.host.is_empty() {
            address.host = present.map_or_else(|| self.cluster.own_ip.to_string(), |it| it.host.clone());
        }
        address.check()?;
        Ok((self.token.kind == Kind::Member).then_some(address))
    }

    /// Fails unless the server could start as `wish`. Returns whether its ports are free, so that members can check them.
    async fn check(&self, wish: &Node) -> Result<bool> {
        if let (Kind::Host, Some(flag)) = (wish.kind, self.host.flags.listener_of_members()) {
            return Err(refused(format!(
                "an application host cannot serve {flag}; start cfgstored without it, or use a token from `cfgctl token create member`"
            )));
        }
        self.running.map(check_clients).transpose()?;
        check_name(&wish.name)?;
        // The cluster changes first, and would keep a role or rights that this machine cannot record.
        data_dir::check_room(&self.host.data_dir)?;
        self.host.settings(Some(wish)).map_err(refused)?;
        let Some((held, wanted)) = self
            .host
            .node()?
            .and_then(|it| it.address)
            .zip(wish.address.as_ref())
        else {
            return Ok(true);
        };
        if held.ports() != wanted.ports() || enroll::bind(wanted).await.is_ok() {
            return Ok(true);
        }
        if held != *wanted && !wanted.is_local() && !wanted.is_forwarded_here().await {
            return Err(invalid(
                cause!("{} does not lead to this host", wanted.host).hint("correct --address"),
            ));
        }
        Ok(false)
    }

    /// Registers a new identity, by default with the name and address of the `previous` one.
    async fn enroll(&self, previous: Option<&Node>) -> Result<Commit> {
        let ctx = self.running.and_then(Running::context);
        let own_store = ctx
            .filter(|it| !self.request.set_aside && it.config.node.is_none())
            .cloned();
        let unused = own_store.clone();
        let environments = own_store
            .iter()
            .map(|it| listed(it.member.state().environments().map(ToString::to_string)));
        let moving = String::from_iter(environments.filter(|it| !it.is_empty()).map(|names| format!(
            ", with --skip-variables. Linked sites keep their values. To move {names}, run `cfgctl env export ENV -o FILE` before, \
             and `cfgctl env import ENV FILE` on a member"
        )));
        let check_store = move || match own_store.as_ref().and_then(|it| own_content(&it.member.state())) {
            None => Ok(()),
            Some(content) => Err(refused(format!(
                "this host's store has {content} of its own. To join without them, run `cfgctl join` with --set-aside. To copy \
                 keys into the cluster, also run `cfgctl snapshot save own.db` before and `cfgctl migrate --from own.db --force` after{moving}"
            ))),
        };
        check_store()?;
        let wish = Node {
            kind: self.token.kind,
            name: self
                .request
                .name
                .clone()
                .or(previous.map(|it| it.name.clone()))
                .unwrap_or_else(host_name),
            address: self.address(
                previous
                    .and_then(|it| it.address.as_ref())
                    .filter(|it| it.is_local()),
            )?,
            // An agent's settings need some member, and the response has the real ones.
            members: vec![Address {
                host: self.cluster.own_ip.to_string(),
                ..Address::default()
            }],
            is_ephemeral: self.running.is_none() && self.token.kind == Kind::Host,
            environment_token: self.environment_token.clone(),
            ..Node::default()
        };
        let checks_ports = self.check(&wish).await?;
        // A new machine has no working site to lose, and one that joins by itself must not stay as it is.
        let node = self.host.node()?.filter(|_| self.running.is_some());
        let present = node.map(|it| self.present(&it)).transpose()?.unwrap_or_default();
        let staged = data_dir::stage(&self.host.data_dir, Stage::Join)?;
        self.cluster
            .join(&Folder::of_host(&staged), wish, checks_ports, &present)
            .await?;
        let own_copies = ctx
            .filter(|it| it.config.node.is_none())
            .map(|it| it.config.paths());
        Ok(Box::new(move || {
            check_store()?;
            for folder in own_copies.iter().flat_map(cfgstore_link_fallback::Folder::all) {
                folder.bring_along().map_err(|error| {
                    refused(format!("cannot keep the values of the linked sites: {error}"))
                })?;
            }
            data_dir::commit(&staged, Replace::Store)?;
            // The log of a store that nobody has used has still reserved tens of megabytes.
            if let Some(ctx) = unused
                && ctx.member.state().revision() <= 1
                && ctx.member.state().auth().roles().next().is_none()
            {
                data_dir::discard_store(&ctx.config.data_dir);
            }
            Ok(())
        }))
    }

    /// A restored cluster may lack the keys of its secrets, so a host that joins by itself brings its own. They end with
    /// the first report that lacks their grant.
    async fn enroll_with_keys(&self, previous: Option<&Node>) -> Result<Commit> {
        let (commit, dir) = (self.enroll(previous).await?, &self.host.data_dir);
        if self.running.is_none()
            && self.token.kind == Kind::Host
            && let Ok(keys) = std::fs::read(dir.join(data_dir::LAST_KEYS))
        {
            let staged = Stage::Join.path(dir).join(data_dir::LAST_KEYS);
            cfgstore_os::replace_file(&staged, &keys, 0o600).map_err(|it| data_dir::Error(staged, it))?;
        }
        Ok(commit)
    }

    /// Describes what runs on this machine.
    fn present(&self, node: &Node) -> Result<pb::JoinRequest> {
        let needs = match self.host.settings(Some(node)).map_err(refused)? {
            Settings::Member(config, _) => needs_of_programs(&config.host),
            Settings::Agent(config, _) => needs_of_programs(&config.host),
        };
        let (rule_roles, linked_environments) = needs.map_err(refused)?;
        Ok(pb::JoinRequest {
            member_id: self.running.map_or(0, Running::member_id),
            rule_roles,
            linked_environments,
            ..Default::default()
        })
    }

    /// Changes the identity that the cluster knows.
    async fn update(
        &self,
        node: Node,
        record: pb::Enrolled,
        changed: &mut Changed,
    ) -> Result<Option<Commit>> {
        let (folder, is_following) = (
            self.host.folder(),
            self.running.is_some_and(Running::is_following),
        );
        let mut wish = Node {
            members: record.members.iter().cloned().map(Address::from).collect(),
            environment_token: self.environment_token.clone(),
            ..node.clone()
        };
        if !self.request.keep_rights {
            (wish.kind, wish.address) = (self.token.kind, self.address(node.address.as_ref())?);
            wish.is_ephemeral &= wish.kind == Kind::Host;
        }
        self.check_lost_address(&node, &wish).await?;
        // It is easy to paste the wrong token, or to run one command on every machine.
        if (node.kind, wish.kind) == (Kind::Member, Kind::Host)
            && record.members.len() == 3
            && !self.request.set_aside
        {
            return Err(invalid(
                cause!("this token is for an application host, and without the member {} the cluster tolerates no failure", node.name)
                    .hint("let another member join first, or add --set-aside"),
            ));
        }
        let keeps_role = wish.address == node.address;
        let mut enrolled = record.clone();
        if !(self.request.keep_rights || keeps_role && record.token_id == self.token.id()) {
            let (checks_ports, present) = (self.check(&wish).await?, self.present(&node)?);
            let members = Node {
                address: node.address.clone(),
                ..wish.clone()
            }
            .others_first();
            let asked = Node {
                is_ephemeral: self.running.is_none(),
                ..wish.clone()
            };
            match self
                .cluster
                .use_token(&folder, &asked, members, checks_ports, (&present, true))
                .await
            {
                Err(error) if error.kind == ErrorKind::Unsupported => {
                    let message = "the members are too old to change a host's role or rights; upgrade them, and repeat the command";
                    if !keeps_role || self.running.is_none() {
                        return Err(refused(message));
                    }
                    changed.warnings.push(message.to_owned());
                }
                Err(error) if error.kind == ErrorKind::NotFound && keeps_role => {
                    changed.warnings.push(
                        "the token was revoked or has expired, so this host keeps its rights".to_owned(),
                    );
                }
                result => enrolled = result?,
            }
        }
        let only_in = |a: &pb::Enrolled, b: &pb::Enrolled| {
            Vec::from_iter(a.roles.iter().filter(|it| !b.roles.contains(it)).cloned())
        };
        (changed.granted, changed.revoked) = (only_in(&enrolled, &record), only_in(&record, &enrolled));
        // Only a member that must start without its store gets the keychain.
        if !keeps_role || !enrolled.keychain.is_empty() {
            let staged = data_dir::stage(&self.host.data_dir, Stage::New)?;
            let next = Folder::of_host(&staged);
            folder.copy_as_agent(node, &next)?;
            next.save_enrolled(enrolled, wish)?;
            let dir = self.host.data_dir.clone();
            return Ok(Some(Box::new(move || {
                data_dir::commit(&staged, Replace::Store)?;
                erase_master_keys(&dir);
                Ok(())
            })));
        }
        // A member keeps its own files current. An agent restarts, so that its mirror has the new rights on return.
        let is_current =
            is_following && enrolled.roles == record.roles && enrolled.cluster_id == node.cluster_id;
        if node.kind == Kind::Member || is_current && wish.environment_token == node.environment_token {
            return Ok(None);
        }
        Ok(Some(Box::new(move || {
            folder.save_enrolled(enrolled, wish).map(drop)
        })))
    }

    /// A member that is cut off and lacks its address has either moved, or is the copy of one that still runs there.
    async fn check_lost_address(&self, node: &Node, wish: &Node) -> Result<()> {
        let lost = lost_address(node, self.running).await?;
        match lost.filter(|_| self.request.address.is_none() && wish.address == node.address) {
            None => Ok(()),
            Some(lost) => Err(invalid(
                cause!(
                    "this member is cut off, and does not have its address {}",
                    lost.host
                )
                .hint(format!("if it has moved, add --address {}", self.cluster.own_ip)),
            )),
        }
    }
}

/// The cluster lets a member go only if another one has these keys. They cannot be rotated, so no copy should stay behind.
pub(super) fn erase_master_keys(dir: &std::path::Path) {
    let _ = std::fs::remove_dir_all(dir.join(data_dir::MASTER_KEYS));
}

/// Returns the address of a member that is cut off and does not have it. Fails if the original runs there.
pub(super) async fn lost_address<'a>(
    node: &'a Node,
    running: Option<&Running>,
) -> Result<Option<&'a Address>> {
    let is_cut_off = running
        .and_then(Running::context)
        .is_some_and(|it| !it.member.has_leader());
    match node.address.as_ref().filter(|it| is_cut_off && !it.is_local()) {
        Some(lost) if dial(&lost.with_port(lost.peer_port)).await.is_ok() => {
            Err(invalid(enroll::shared_identity(&node.name)))
        }
        lost => Ok(lost),
    }
}
