//! Parses what a request below `health/` or `catalog/` of Consul's API asks for.

use cfgstore_client::services::Health;
use cfgstore_discovery::Table;

use crate::request::Query;
use crate::response::{ApiError, quoted};

/// The parts of a request that decide its result, besides the caller's rights.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ListQuery {
    pub list: ListKind,
    /// Empty for the data centre of this host.
    pub datacenter: String,
    /// An instance must have all of them.
    pub tags: Vec<String>,
    pub only_passing: bool,
    /// Whether the request has a `node-meta` condition. No host has metadata, so such a condition matches none.
    pub has_node_meta_filter: bool,
}

/// The call, with the name of the service or node in its path.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum ListKind {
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

impl ListQuery {
    pub fn parse(path: &str, query: &Query) -> Result<ListQuery, ApiError> {
        Ok(ListQuery {
            list: ListKind::parse(path)?,
            datacenter: query.get("dc").unwrap_or_default().to_owned(),
            tags: query.all("tag").map(str::to_owned).collect(),
            only_passing: query.flag("passing")?.unwrap_or(false),
            has_node_meta_filter: query.has("node-meta"),
        })
    }
}

impl ListKind {
    fn parse(path: &str) -> Result<ListKind, ApiError> {
        let mut parts = path.splitn(3, '/');
        let part = parts.next().unwrap_or_default();
        let call = parts.next().unwrap_or_default();
        let name = parts.next();
        let named = |what| match name {
            None | Some("") => Err(ApiError::bad_request(format!("Missing {what}"))),
            Some(name) => Ok(name.to_owned()),
        };
        Ok(match (part, call, name) {
            ("health", "service", _) => ListKind::HealthOfService(named("service name")?),
            ("health", "checks", _) => ListKind::ChecksOfService(named("service name")?),
            ("health", "node", _) => ListKind::ChecksOfNode(named("node name")?),
            ("health", "state", Some("any")) => ListKind::ChecksInState(None),
            ("health", "state", _) => {
                let state = named("check state")?;
                let wrong = || {
                    ApiError::bad_request(format!(
                        "the state {} is not any, passing, warning or critical",
                        quoted(&state)
                    ))
                };
                ListKind::ChecksInState(Some(Health::parse(&state).ok_or_else(wrong)?.name()))
            }
            ("catalog", "services", None) => ListKind::Services,
            ("catalog", "service", _) => ListKind::Service(named("service name")?),
            ("catalog", "nodes", None) => ListKind::Nodes,
            ("catalog", "node", _) => ListKind::Node(named("node name")?),
            _ => return Err(ApiError::unknown_call(path)),
        })
    }

    /// Returns the parameters that the call knows.
    pub fn parameters(&self) -> &'static [&'static str] {
        match self {
            ListKind::HealthOfService(_) => &["passing", "tag", "node-meta"],
            ListKind::Service(_) => &["tag", "node-meta"],
            ListKind::ChecksOfNode(_) | ListKind::Node(_) => &[],
            ListKind::ChecksOfService(_)
            | ListKind::ChecksInState(_)
            | ListKind::Services
            | ListKind::Nodes => &["node-meta"],
        }
    }

    /// Returns the index of the result, which is the revision of its last change. A blocking query waits for it to
    /// rise.
    pub fn index(&self, table: &Table) -> i64 {
        match self {
            ListKind::HealthOfService(name) | ListKind::ChecksOfService(name) | ListKind::Service(name) => {
                table.index_of(name)
            }
            _ => table.index,
        }
    }
}
