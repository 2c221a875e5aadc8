//! The features that a member, a server of the Raft cluster, offers beyond etcd's API.
//!
//! A feature is a module with its state, service, tasks and metrics, and usually one function `start`. It uses the
//! [`Context`], which knows no feature. The table of gRPC methods finds its service in [`Features`].

mod applied_files;
pub(crate) mod change_sets;
mod descriptions;
mod environments;
mod fields;
mod history;
mod hold_records;
pub(crate) mod hosts;
pub(crate) mod invitations;
pub(crate) mod join;
mod keys;
mod kill_switch;
mod monitoring;
mod notifications;
mod protection;
pub(crate) mod ready_roles;
mod redaction;
mod releases;
mod reveals;
mod schedules;
mod schemas;
pub(crate) mod secrets;
pub(crate) mod sign_on;
mod status;
mod web_role;

use std::sync::Arc;

use cfgstore_host::host::mirror::Mirror;

use crate::context::Context;
use crate::tasks::Tasks;

/// The services of the features.
pub(crate) struct Features {
    pub applied_files: applied_files::AppliedFiles,
    pub change_sets: Arc<change_sets::ChangeSets>,
    pub descriptions: descriptions::Descriptions,
    pub environments: environments::Environments,
    pub history: history::HistoryService,
    pub hosts: Arc<hosts::Hosts>,
    pub invitations: Arc<invitations::Invitations>,
    pub join: Arc<join::Join>,
    pub keys: keys::KeysService,
    pub kill_switch: kill_switch::KillSwitch,
    pub notifications: Arc<notifications::Notifier>,
    pub protection: protection::ProtectionService,
    pub redaction: redaction::Redactions,
    pub releases: Arc<releases::Releases>,
    pub reveals: Arc<reveals::Reveals>,
    pub schedules: Arc<schedules::Schedules>,
    pub schemas: schemas::SchemaService,
    pub secrets: secrets::SecretsService,
    pub status: Arc<status::StatusService>,
}

/// Starts every feature. Those that others use come first.
pub(crate) fn start(ctx: &Arc<Context>, mirror: &Mirror, tasks: &mut Tasks) -> Arc<Features> {
    monitoring::start(ctx, tasks);
    web_role::start(ctx, mirror, tasks);
    let change_sets = change_sets::start(ctx, mirror);
    let hosts = hosts::start(ctx, mirror, tasks);
    let releases = releases::start(ctx, mirror, &change_sets, &hosts, tasks);
    let join = join::start(ctx, mirror, &hosts, tasks);
    let reveals = reveals::start(ctx, tasks);

    Arc::new(Features {
        secrets: secrets::start(ctx, mirror, (&hosts, &reveals), tasks),
        schedules: schedules::start(ctx, &change_sets, &releases, tasks),
        releases,
        kill_switch: kill_switch::start(ctx, mirror, &change_sets, &hosts),
        environments: environments::start(ctx, mirror, &change_sets, &reveals, &hosts),
        reveals,
        change_sets,
        history: history::start(ctx, mirror),
        status: status::start(ctx, mirror, &hosts, tasks),
        invitations: Arc::new(invitations::start(ctx, &join)),
        join,
        hosts,
        keys: keys::start(ctx),
        descriptions: descriptions::start(ctx),
        applied_files: applied_files::start(ctx),
        notifications: notifications::start(ctx, tasks),
        protection: protection::start(ctx),
        redaction: redaction::start(ctx, tasks),
        schemas: schemas::start(ctx),
    })
}
