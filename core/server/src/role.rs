//! Lets the accept loop and the HTTP endpoints serve either a member or an agent.

use std::sync::Arc;

use crate::agent::Monitor;
use crate::config::Config;
use crate::context::Context;
use crate::metrics::Registry;
use crate::stop::Stop;

#[derive(Clone)]
pub(crate) enum Role {
    Member(Arc<Context>),
    Agent(Arc<Monitor>),
}

impl Role {
    /// Returns the settings that govern the listening sockets.
    pub fn config(&self) -> &Config {
        match self {
            Role::Member(ctx) => &ctx.config,
            Role::Agent(agent) => &agent.listening,
        }
    }

    pub fn stop(&self) -> &Stop {
        match self {
            Role::Member(ctx) => &ctx.stop,
            Role::Agent(agent) => &agent.stop,
        }
    }

    pub fn registry(&self) -> &Registry {
        match self {
            Role::Member(ctx) => &ctx.metrics.registry,
            Role::Agent(agent) => &agent.registry,
        }
    }
}
