//! Parses what a request below `health/` or `catalog/` of Consul's API asks for.

use cfgstore_client::services::Health;
use cfgstore_discovery::Table;

use crate::request::Query;
use crate::response::{Refusal, quoted};

/// The parts of a request that decide its result, besides the caller's rights.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Question {
    pub list: List,
    /// Empty for the data centre of this host.
    pub datacenter: String,
    /// An instance must have all of them.
    pub tags: Vec<String>,
    pub only_passing: bool,
    /// Whether the request has a `node-meta` condition. No host has metadata, so such a condition matches none.
    pub demands_node_meta: bool,
}

/// The call, with the name of the service or node in its path.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum List {
    HealthOfService(String),
    ChecksOfService(String),
    ChecksOfNode(String),
    /// The name of a state, or `None` for any.
    ChecksInState(Option<&'static str>),
    Services,
    Service(String),
    Nodes,
    Node(String),
}

impl Question {
    pub fn parse(path: &str, query: &Query) -> Result<Question, Refusal> {
        Ok(Question {
            list: List::parse(path)?,
            datacenter: query.get("dc").unwrap_or_default().to_owned(),
            tags: query.all("tag").map(str::to_owned).collect(),
            only_passing: query.flag("passing")?.unwrap_or(false),
            demands_node_meta: query.has("node-meta"),
        })
    }
}

impl List {
    fn parse(path: &str) -> Result<List, Refusal> {
        let mut parts = path.splitn(3, '/');
        let part = parts.next().unwrap_or_default();
        let call = parts.next().unwrap_or_default();
        let name = parts.next();
        let named = |what| match name {
            None | Some("") => Err(Refusal::bad(format!("Missing {what}"))),
            Some(name) => Ok(name.to_owned()),
        };
        Ok(match (part, call, name) {
            ("health", "service", _) => List::HealthOfService(named("service name")?),
            ("health", "checks", _) => List::ChecksOfService(named("service name")?),
            ("health", "node", _) => List::ChecksOfNode(named("node name")?),
            ("health", "state", Some("any")) => List::ChecksInState(None),
            ("health", "state", _) => {
                let state = named("check state")?;
                let wrong = || {
                    Refusal::bad(format!(
                        "the state {} is not any, passing, warning or critical",
                        quoted(&state)
                    ))
                };
                List::ChecksInState(Some(Health::parse(&state).ok_or_else(wrong)?.name()))
            }
            ("catalog", "services", None) => List::Services,
            ("catalog", "service", _) => List::Service(named("service name")?),
            ("catalog", "nodes", None) => List::Nodes,
            ("catalog", "node", _) => List::Node(named("node name")?),
            _ => return Err(Refusal::unknown_call(path)),
        })
    }

    /// Returns the parameters that the call knows.
    pub fn parameters(&self) -> &'static [&'static str] {
        match self {
            List::HealthOfService(_) => &["passing", "tag", "node-meta"],
            List::Service(_) => &["tag", "node-meta"],
            List::ChecksOfNode(_) | List::Node(_) => &[],
            List::ChecksOfService(_) | List::ChecksInState(_) | List::Services | List::Nodes => {
                &["node-meta"]
            }
        }
    }

    /// Returns the index of the result, which is the revision of its last change. A blocking query waits for it to
    /// rise.
    pub fn index(&self, table: &Table) -> i64 {
        match self {
            List::HealthOfService(name) | List::ChecksOfService(name) | List::Service(name) => {
                table.index_of(name)
            }
            _ => table.index,
        }
    }
}
