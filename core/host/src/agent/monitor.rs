//! What an agent reports about itself: its health, and the metrics that members do not have.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::metrics::{self, Calls, Collector, Page, Registry, Samples, catalog};
use cfgstore_server_base::stop::Stop;

use super::remote_source::{Shared, SyncState};
use crate::host::mirror::Mirror;
use crate::host::mirrors::Rights;
use crate::role::AgentRole;

/// The state of the watch on the members.
#[derive(Default)]
pub(super) struct Upstream {
    pub is_connected: AtomicBool,
    pub connections: AtomicU64,
}

pub(crate) struct Monitor {
    pub listening: HostConfig,
    pub stop: Arc<Stop>,
    pub registry: Registry,
    pub(super) calls: Arc<Calls>,
    pub(super) mirror: Mirror,
    pub(super) shared: Shared,
    has_login: bool,
}

impl Monitor {
    pub(super) fn new(
        listening: HostConfig,
        mirror: &Mirror,
        shared: Shared,
        has_login: bool,
    ) -> Arc<Monitor> {
        let monitor = Arc::new(Monitor {
            listening,
            stop: Arc::default(),
            registry: Registry::new("agent"),
            calls: Arc::new(Calls::new()),
            mirror: mirror.clone(),
            shared,
            has_login,
        });
        monitor.registry.register(&monitor);
        mirror.register(&monitor.registry);
        monitor
    }
}

impl AgentRole for Monitor {
    fn config(&self) -> &HostConfig {
        &self.listening
    }

    fn stop(&self) -> &Stop {
        &self.stop
    }

    fn registry(&self) -> &Registry {
        &self.registry
    }

    fn fault(&self) -> Option<&'static str> {
        if self.mirror.is_failing() {
            return Some("MIRROR NOT PUBLISHED");
        }
        match self.shared.sync_state.get() {
            SyncState::Following => None,
            SyncState::Refused(_) => Some("LOGIN REFUSED"),
            SyncState::Starting | SyncState::Failed(_) => Some("NOT FOLLOWING"),
        }
    }

    fn rights(&self) -> Option<Arc<Rights>> {
        self.mirror.state().agent_rights.clone()
    }

    fn has_login(&self) -> bool {
        self.has_login
    }

    fn has_copy(&self) -> bool {
        let is_refused = matches!(self.shared.sync_state.get(), SyncState::Refused(_));
        !is_refused && self.mirror.revision() > 0
    }
}

impl Collector for Monitor {
    fn collect(&self, samples: &mut Samples) {
        let upstream = &self.shared.upstream;
        let reconnects = upstream.connections.load(Relaxed).saturating_sub(1);
        samples.add(
            &catalog::UPSTREAM_CONNECTED,
            &[],
            upstream.is_connected.load(Relaxed),
        );
        samples.add(&catalog::UPSTREAM_RECONNECTS, &[], reconnects);
    }

    fn collect_etcd(&self, page: &mut Page) {
        metrics::write_calls(page, &self.calls, self.listening.metrics.extensive);
    }
}
