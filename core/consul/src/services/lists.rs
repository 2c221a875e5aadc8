//! Makes the answers of Consul's `health/` and `catalog/` calls from the table of a data centre's instances. Like
//! Consul, it silently omits what the caller may not read.
//!
//! A *node* is Consul's word for a host.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::services::Health;
use cfgstore_discovery::{Table, TableEntry};
use cfgstore_mirror::KeyRanges;
use serde::Serialize;

use super::query::{ListKind, ListQuery};
use super::shapes::{CatalogService, Check, Indexes, Node, Service};
use crate::response::Response;

/// A table as one caller sees it.
pub(super) struct CatalogView<'a> {
    pub table: &'a Table,
    /// The keys that the caller may read, or `None` for all.
    pub readable: Option<&'a KeyRanges>,
    pub datacenter: &'a str,
    /// The name and the address of this host, if it is in the data centre.
    pub own_host: Option<(&'a str, &'a str)>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HealthEntry<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: Vec<Check<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeEntry<'a> {
    node: Node<'a>,
    services: BTreeMap<&'a str, Service<'a>>,
}

impl<'a> CatalogView<'a> {
    pub fn render(&self, query: &ListQuery) -> Response {
        // cfgstore's hosts have no metadata, so `?node-meta=` matches nothing. The answer is `{}` or `[]`.
        if query.has_node_meta_filter {
            return match query.list {
                ListKind::Services => Response::json(&BTreeMap::<(), ()>::new()),
                _ => Response::json(&[(); 0]),
            };
        }

        match &query.list {
            ListKind::HealthOfService(name) => json_array(
                self.matching_instances(name, query)
                    .map(|entry| self.health_entry(entry)),
            ),
            ListKind::Service(name) => {
                json_array(self.matching_instances(name, query).map(|entry| {
                    CatalogService::new(self.node_of(entry), &entry.instance, Indexes::of(entry))
                }))
            }
            ListKind::ChecksOfService(name) => {
                json_array(self.matching_instances(name, query).flat_map(checks))
            }
            ListKind::ChecksOfNode(name) => {
                json_array(self.checks(|check| check.node.eq_ignore_ascii_case(name)))
            }
            ListKind::ChecksInState(state) => {
                json_array(self.checks(|check| state.is_none_or(|state| state == check.status.name())))
            }
            ListKind::Services => Response::json(&self.tags_by_service()),
            ListKind::Nodes => json_array(self.nodes()),
            ListKind::Node(name) => Response::json(&self.node_entry(name)),
        }
    }

    fn health_entry(&self, entry: &'a TableEntry) -> HealthEntry<'a> {
        let of_host = Check::of_host(&entry.instance.host);
        HealthEntry {
            node: self.node_of(entry),
            service: service(entry),
            checks: std::iter::once(of_host).chain(checks(entry)).collect(),
        }
    }

    fn may_read(&self, entry: &TableEntry) -> bool {
        self.readable.is_none_or(|readable| readable.contains(&entry.key))
    }

    fn readable_instances(&self) -> impl Iterator<Item = &'a TableEntry> {
        let instances = self.table.services().flat_map(|service| &service.instances);
        instances.filter(|entry| self.may_read(entry))
    }

    /// Returns the instances of a service that the query wants, in Consul's order. The order matters, because Traefik
    /// pairs the entries of two calls by their position.
    fn matching_instances(&self, name: &str, query: &ListQuery) -> impl Iterator<Item = &'a TableEntry> {
        let is_wanted = |entry: &&TableEntry| {
            self.may_read(entry)
                && (!query.only_passing || entry.instance.status == Health::Passing)
                && query.tags.iter().all(|tag| entry.instance.has_tag(tag))
        };
        let instances = self
            .table
            .service(name)
            .into_iter()
            .flat_map(|service| &service.instances);
        let mut found = Vec::from_iter(instances.filter(is_wanted));
        found.sort_by_key(|entry| (&entry.instance.host, &entry.instance.id));
        found.into_iter()
    }

    fn node_of(&self, entry: &'a TableEntry) -> Node<'a> {
        Node::new(
            &entry.instance.host,
            &entry.instance.host_address,
            self.datacenter,
        )
    }

    /// Returns this host and those with an instance, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = Node<'a>> {
        let others = self
            .readable_instances()
            .map(|entry| (&*entry.instance.host, &*entry.instance.host_address));
        let hosts = BTreeMap::from_iter(others.chain(self.own_host));
        hosts
            .into_iter()
            .map(|(name, address)| Node::new(name, address, self.datacenter))
    }

    fn node_entry(&self, name: &str) -> Option<NodeEntry<'a>> {
        let own = self
            .readable_instances()
            .filter(|entry| entry.instance.host.eq_ignore_ascii_case(name));
        Some(NodeEntry {
            node: self.nodes().find(|node| node.node.eq_ignore_ascii_case(name))?,
            services: own.map(|entry| (&*entry.instance.id, service(entry))).collect(),
        })
    }

    /// Returns the matching checks of all hosts and readable instances, sorted by host and id.
    fn checks(&self, is_wanted: impl Fn(&Check<'a>) -> bool) -> impl Iterator<Item = Check<'a>> {
        let of_hosts = self.nodes().map(|node| Check::of_host(node.node));
        let mut found = Vec::from_iter(
            of_hosts
                .chain(self.readable_instances().flat_map(checks))
                .filter(is_wanted),
        );
        found.sort_by_key(|check| (check.node, check.id));
        found.into_iter()
    }

    /// Returns the tags of each service's readable instances. A service without such an instance is left out.
    fn tags_by_service(&self) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let name_and_tags = |service: &'a cfgstore_discovery::Service| {
            let mut instances = service
                .instances
                .iter()
                .filter(|entry| self.may_read(entry))
                .peekable();
            let name = &*instances.peek()?.instance.service;
            let tags = instances.flat_map(|entry| &entry.instance.tags);
            Some((name, tags.map(String::as_str).collect()))
        };
        self.table.services().filter_map(name_and_tags).collect()
    }
}

fn service(entry: &TableEntry) -> Service<'_> {
    Service::new(&entry.instance, Some(Indexes::of(entry)))
}

fn checks(entry: &TableEntry) -> impl Iterator<Item = Check<'_>> {
    Check::of_instance(&entry.instance, Indexes::of(entry))
}

fn json_array(items: impl Iterator<Item = impl Serialize>) -> Response {
    Response::json(&Vec::from_iter(items))
}
