//! What every thread of a host gets: the fixed settings, the state, and the signals with which they wake each other.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use cfgstore_proto::cfgstore::v1::local_reader::Kind as ReaderKind;
use cfgstore_server_base::config::HostConfig;
use tokio::sync::{Notify, watch};

use super::layout::MirrorLayout;
use super::metrics::HostMetrics;
use super::readers::Accounts;
use super::rules::Rules;
use super::state::HostState;
use super::sync::Published;

/// The settings, state and counters that the threads of a host share.
pub struct SharedHost {
    pub(crate) layout: MirrorLayout,
    /// The rules for local processes.
    pub rules: Rules,
    /// Everything that changes.
    pub state: Published<HostState>,
    /// The counters of the host.
    pub metrics: Arc<HostMetrics>,
    /// Signals that the members should get a report before the next regular one.
    pub(crate) news: watch::Sender<()>,
    /// Signals each new value of [`HostState::release_counts`].
    pub(crate) releases_counted: watch::Sender<()>,
    /// Signals that a mirror has its first PHP worker.
    pub(crate) first_worker: Notify,
    /// Signals that a reader may wait for the newest revision.
    pub hurry: Arc<Notify>,
    /// Whether the next changes go straight to the files, because these are due or a reader that knows no journal waits.
    pub(crate) skips_journal: AtomicBool,
    /// Signals that such a reader waits for changes that are in the journal already.
    pub(crate) files_awaited: Notify,
}

impl SharedHost {
    /// Creates a host that has published nothing yet.
    pub fn new(config: &HostConfig, rules: &Rules) -> Arc<SharedHost> {
        Arc::new(SharedHost {
            layout: MirrorLayout::new(config, !rules.is_empty()),
            rules: rules.clone(),
            // The socket needs the rules before there is a mirror, so the state begins with them.
            state: rules.sites.host_state.clone(),
            metrics: Arc::default(),
            news: watch::Sender::default(),
            releases_counted: watch::Sender::default(),
            first_worker: Notify::default(),
            hurry: Arc::default(),
            skips_journal: AtomicBool::default(),
            files_awaited: Notify::default(),
        })
    }

    /// Brings [`HostState::accounts`] up to date. This blocks.
    pub fn look_up_accounts(&self) {
        let group = &self.layout.group;
        let admitted_without_rule = if !group.is_admitted() {
            None
        } else if group.admits_all_users {
            Some(ReaderKind::Everybody)
        } else {
            Some(ReaderKind::Group)
        };
        let found = Arc::new(Accounts::look_up(&self.rules, admitted_without_rule));
        let former = self
            .state
            .update(|state| std::mem::replace(&mut state.accounts, found.clone()));
        if former != found {
            self.news.send_replace(());
        }
    }
}
