//! The sentences that a container's entrypoint writes to its log while it starts and watches the application.

use std::fmt;

use cfgstore_client::environment::Name;
use cfgstore_os::service_links;

use crate::stderr;

/// A warning that does not stop the container. A field called `names` is a list of variables that is ready to be
/// printed.
pub enum Notice<'a> {
    /// The container sets variables that the environment has too.
    AlsoSetByContainer { names: String },
    /// The container's own values differ from the stored ones.
    OutrankedByContainer { environment: &'a Name, names: String },
    /// Kubernetes sets variables for a Service that have the names of stored ones.
    OutrankedByService { environment: &'a Name, names: String },
    /// PHP's configuration names variables that have changed since the container's start.
    OldPhpSettings { environment: &'a Name, names: &'a str },
    /// The cluster answers, but was restored without its recovery key.
    ClusterLacksKeys,
    /// A queue worker has left to take changed variables, and nobody starts it again.
    WorkerNotRestarted,
    /// Restarts were asked for, but the command was none of the known workers.
    NoKnownWorker,
}

impl Notice<'_> {
    pub fn log(self) {
        stderr::say(&self.to_string());
    }
}

impl fmt::Display for Notice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::AlsoSetByContainer { names } => write!(f, "warning: the container also sets {}; commands get its values, but web requests and cron the stored ones (see `cfgctl env explain`)", names),
            Notice::OutrankedByContainer { environment, names } => write!(f, "warning: the container's own {} differs from {environment}, and its commands and workers keep that; remove its env_file, envFrom or those variables", names),
            Notice::OutrankedByService { environment, names } => write!(f, "warning: Kubernetes sets {} for a Service, and the container's commands and workers get that instead of the value in {environment}; {}", names, service_links::ADVICE),
            Notice::OldPhpSettings { environment, names } => write!(f, "warning: PHP's ini files or pools have {names} from the container's start, which differs from {environment}; restart the container"),
            Notice::ClusterLacksKeys => f.write_str("warning: the cluster has no keys for the secrets; after a restore, run `cfgctl env unlock FILE` on a member"),
            Notice::WorkerNotRestarted => f.write_str("warning: the container ends, because its worker has left for a change; set CFGSTORE_RESTART_WORKERS=1, since `--restart on-failure` would not start it again, and Kubernetes only after growing delays"),
            Notice::NoKnownWorker => f.write_str("warning: the container ends despite CFGSTORE_RESTART_WORKERS, which restarts only queue:work, messenger:consume and Horizon after a change; run another worker in a loop, or with `cfgctl env run ENV --watch`"),
        }
    }
}
