//! The part of Consul's API that is about services: the calls below `agent/`, `catalog/`, `health/` and `status/`.
//!
//! Writes go to this host's registry (`changes.rs`). Lists come from the table of all instances (`lists.rs`), and may
//! wait for a change.

mod agent;
mod cache;
mod changes;
mod definition;
#[cfg(test)]
pub(crate) mod fuzz;
mod lists;
mod query;
mod shapes;
mod status;
mod wording;

use std::sync::Arc;

use cfgstore_discovery::Discovery;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::Method;

use crate::blocking::wait_if_blocking;
use crate::budget::MemoryBudget;
use crate::request::Request;
use crate::response::{ApiError, Response};
use cache::Cache;
use changes::AgentWrites;
use lists::CatalogView;
use query::ListQuery;

pub(crate) struct Services {
    discovery: Arc<Discovery>,
    changes: AgentWrites,
    cache: Cache,
}

impl Services {
    pub fn new(discovery: Arc<Discovery>, response_budget: MemoryBudget) -> Services {
        Services {
            changes: AgentWrites::new(discovery.clone()),
            cache: Cache::new(response_budget),
            discovery,
        }
    }

    /// Answers a call. Each future is boxed, so that a waiting request does not take as much memory as the largest of
    /// them.
    pub fn respond<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Response, ApiError>> {
        match request.path.split_once('/').unwrap_or_default() {
            ("agent", call) => match changes::parse(call) {
                Some(change) => self.changes.respond(request, change).boxed(),
                None => agent::respond(&self.discovery, request, call).boxed(),
            },
            ("status", _) | ("catalog", "datacenters") => status::respond(&self.discovery, request).boxed(),
            _ => self.handle_list(request).boxed(),
        }
    }

    /// Answers a read below `health/` or `catalog/`. A blocking query first waits for a change.
    async fn handle_list(&self, request: &Request) -> Result<Response, ApiError> {
        let query = ListQuery::parse(&request.path, &request.query)?;
        request.check_method_and_parameters(Method::GET, query.list.parameters())?;
        let catalogue = self.discovery.catalogue(&query.datacenter)?;

        // A blocking query is a long poll: its client sends the index (a revision) of the list that it has seen, and
        // waits for a higher one. `observe` returns the present index, and a future that ends at the next change.
        let observe = || async {
            let table = catalogue.table().await?;
            Ok((query.list.index(&table), async move {
                catalogue.changed(&table).await
            }))
        };
        wait_if_blocking(request, observe).await?;

        // The caller may have lost a permission while it waited.
        let readable = request.caller.readable().await?;
        let table = catalogue.table().await?;
        let settings = self.discovery.settings();
        let view = CatalogView {
            table: &table,
            readable: readable.as_deref(),
            datacenter: catalogue.name(),
            own_host: (catalogue.name() == settings.datacenter)
                .then_some((&settings.host, &settings.address)),
        };
        let response = self
            .cache
            .get_or_render(&query, &table, &readable, || view.render(&query))?;
        Ok(response.with_index(query.list.index(&table)))
    }
}
