//! Makes the answers of Consul's `health/` and `catalog/` calls from the table of a data centre's instances. Like
//! Consul, it silently omits what the caller may not read.
//!
//! A *node* is Consul's word for a host. A [`Listed`] is an instance in the table, with its key and revisions.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::services::Health;
use cfgstore_discovery::{Listed, Table};
use cfgstore_mirror::KeyRanges;
use serde::Serialize;

use super::question::{List, Question};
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
    pub fn answer(&self, question: &Question) -> Response {
        // cfgstore's hosts have no metadata, so `?node-meta=` matches nothing. The answer is `{}` or `[]`.
        if question.demands_node_meta {
            return match question.list {
                List::Services => Response::json(&BTreeMap::<(), ()>::new()),
                _ => Response::json(&[(); 0]),
            };
        }

        match &question.list {
            List::HealthOfService(name) => array(
                self.instances(name, question)
                    .map(|listed| self.health_entry(listed)),
            ),
            List::Service(name) => array(self.instances(name, question).map(|listed| {
                CatalogService::new(self.node_of(listed), &listed.instance, Indexes::of(listed))
            })),
            List::ChecksOfService(name) => array(self.instances(name, question).flat_map(checks)),
            List::ChecksOfNode(name) => array(self.checks(|check| check.node.eq_ignore_ascii_case(name))),
            List::ChecksInState(state) => {
                array(self.checks(|check| state.is_none_or(|state| state == check.status.name())))
            }
            List::Services => Response::json(&self.tags_by_service()),
            List::Nodes => array(self.nodes()),
            List::Node(name) => Response::json(&self.node_entry(name)),
        }
    }

    fn health_entry(&self, listed: &'a Listed) -> HealthEntry<'a> {
        let of_host = Check::of_host(&listed.instance.host);
        HealthEntry {
            node: self.node_of(listed),
            service: service(listed),
            checks: std::iter::once(of_host).chain(checks(listed)).collect(),
        }
    }

    fn may_read(&self, listed: &Listed) -> bool {
        self.readable
            .is_none_or(|readable| readable.contains(&listed.key))
    }

    fn all(&self) -> impl Iterator<Item = &'a Listed> {
        let instances = self.table.services().flat_map(|service| &service.instances);
        instances.filter(|listed| self.may_read(listed))
    }

    /// Returns the instances of a service that the question wants, in Consul's order. The order matters, because
    /// Traefik pairs the entries of two calls by their position.
    fn instances(&self, name: &str, question: &Question) -> impl Iterator<Item = &'a Listed> {
        let is_wanted = |listed: &&Listed| {
            self.may_read(listed)
                && (!question.only_passing || listed.instance.status == Health::Passing)
                && question.tags.iter().all(|tag| listed.instance.has_tag(tag))
        };
        let instances = self
            .table
            .service(name)
            .into_iter()
            .flat_map(|service| &service.instances);
        let mut found = Vec::from_iter(instances.filter(is_wanted));
        found.sort_by_key(|listed| (&listed.instance.host, &listed.instance.id));
        found.into_iter()
    }

    fn node_of(&self, listed: &'a Listed) -> Node<'a> {
        Node::new(
            &listed.instance.host,
            &listed.instance.host_address,
            self.datacenter,
        )
    }

    /// Returns this host and those with an instance, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = Node<'a>> {
        let others = self
            .all()
            .map(|listed| (&*listed.instance.host, &*listed.instance.host_address));
        let hosts = BTreeMap::from_iter(others.chain(self.own_host));
        hosts
            .into_iter()
            .map(|(name, address)| Node::new(name, address, self.datacenter))
    }

    fn node_entry(&self, name: &str) -> Option<NodeEntry<'a>> {
        let own = self
            .all()
            .filter(|listed| listed.instance.host.eq_ignore_ascii_case(name));
        Some(NodeEntry {
            node: self.nodes().find(|node| node.node.eq_ignore_ascii_case(name))?,
            services: own
                .map(|listed| (&*listed.instance.id, service(listed)))
                .collect(),
        })
    }

    /// Returns the matching checks of all hosts and readable instances, sorted by host and id.
    fn checks(&self, is_wanted: impl Fn(&Check<'a>) -> bool) -> impl Iterator<Item = Check<'a>> {
        let of_hosts = self.nodes().map(|node| Check::of_host(node.node));
        let mut found = Vec::from_iter(of_hosts.chain(self.all().flat_map(checks)).filter(is_wanted));
        found.sort_by_key(|check| (check.node, check.id));
        found.into_iter()
    }

    /// Returns the tags of each service's readable instances. A service without such an instance is left out.
    fn tags_by_service(&self) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let entry = |service: &'a cfgstore_discovery::Service| {
            let mut instances = service
                .instances
                .iter()
                .filter(|listed| self.may_read(listed))
                .peekable();
            let name = &*instances.peek()?.instance.service;
            let tags = instances.flat_map(|listed| &listed.instance.tags);
            Some((name, tags.map(String::as_str).collect()))
        };
        self.table.services().filter_map(entry).collect()
    }
}

fn service(listed: &Listed) -> Service<'_> {
    Service::new(&listed.instance, Some(Indexes::of(listed)))
}

fn checks(listed: &Listed) -> impl Iterator<Item = Check<'_>> {
    Check::of_instance(&listed.instance, Indexes::of(listed))
}

fn array(items: impl Iterator<Item = impl Serialize>) -> Response {
    Response::json(&Vec::from_iter(items))
}
