//! Hosts, instances and checks in Consul's JSON. They borrow their text, so that a list is written without a copy.

use std::collections::BTreeMap;

use cfgstore_client::services::{CheckState, Health, Instance};
use cfgstore_discovery::TableEntry;
use serde::{Serialize, Serializer};

/// The revisions of creation and last change, which Consul calls indexes.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Indexes {
    create_index: i64,
    modify_index: i64,
}

impl Indexes {
    /// A host has no key, and so no revisions.
    const OF_HOST: Indexes = Indexes {
        create_index: 1,
        modify_index: 1,
    };

    pub fn of(entry: &TableEntry) -> Indexes {
        Indexes {
            create_index: entry.create_revision,
            modify_index: entry.mod_revision,
        }
    }
}

/// Serializes as `{}`, for the fields that cfgstore has no content for.
#[derive(Serialize)]
pub(super) struct Empty {}

#[derive(Serialize)]
struct TaggedAddresses<'a> {
    lan: &'a str,
    wan: &'a str,
}

/// A host, which Consul calls a node.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Node<'a> {
    #[serde(rename = "ID")]
    id: &'static str,
    pub node: &'a str,
    pub address: &'a str,
    datacenter: &'a str,
    tagged_addresses: TaggedAddresses<'a>,
    meta: Empty,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> Node<'a> {
    pub fn new(name: &'a str, address: &'a str, datacenter: &'a str) -> Node<'a> {
        Node {
            id: "",
            node: name,
            address,
            datacenter,
            tagged_addresses: TaggedAddresses {
                lan: address,
                wan: address,
            },
            meta: Empty {},
            indexes: Indexes::OF_HOST,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: u16,
    warning: u16,
}

/// An instance of a service.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Service<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: &'a [String],
    /// Empty for the address of the host.
    address: &'a str,
    meta: &'a BTreeMap<String, String>,
    port: u16,
    weights: Weights,
    enable_tag_override: bool,
    /// `None` in the agent's list of its own instances.
    #[serde(flatten)]
    indexes: Option<Indexes>,
}

impl<'a> Service<'a> {
    pub fn new(instance: &'a Instance, indexes: Option<Indexes>) -> Service<'a> {
        Service {
            id: &instance.id,
            service: &instance.service,
            tags: &instance.tags,
            address: if instance.has_own_address {
                &instance.address
            } else {
                ""
            },
            meta: &instance.meta,
            port: instance.port,
            weights: Weights {
                passing: instance.weights.passing,
                warning: instance.weights.warning,
            },
            enable_tag_override: false,
            indexes,
        }
    }
}

/// A host and an instance in one flat object.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CatalogService<'a> {
    #[serde(rename = "ID")]
    id: &'static str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: TaggedAddresses<'a>,
    node_meta: Empty,
    service_kind: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: &'a str,
    service_weights: Weights,
    service_meta: &'a BTreeMap<String, String>,
    service_port: u16,
    service_enable_tag_override: bool,
    service_proxy: Empty,
    service_connect: Empty,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> CatalogService<'a> {
    pub fn new(node: Node<'a>, instance: &'a Instance, indexes: Indexes) -> CatalogService<'a> {
        let service = Service::new(instance, None);
        CatalogService {
            id: node.id,
            node: node.node,
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: "",
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_weights: service.weights,
            service_meta: service.meta,
            service_port: service.port,
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: Empty {},
            service_connect: Empty {},
            indexes,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check<'a> {
    pub node: &'a str,
    #[serde(rename = "CheckID")]
    pub id: &'a str,
    name: CheckName<'a>,
    pub status: Health,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    #[serde(rename = "Type")]
    kind: &'a str,
    definition: Empty,
    #[serde(flatten)]
    indexes: Indexes,
}

enum CheckName<'a> {
    Given(&'a str),
    /// Consul's default name for a check of this service.
    OfService(&'a str),
}

impl Serialize for CheckName<'_> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        match self {
            CheckName::Given(name) => output.serialize_str(name),
            CheckName::OfService(name) => output.collect_str(&format_args!("Service '{name}' check")),
        }
    }
}

impl<'a> Check<'a> {
    /// Returns the check that every node of Consul has. It always passes, because a dead host is not listed.
    pub fn of_host(host: &'a str) -> Check<'a> {
        Check {
            node: host,
            id: "serfHealth",
            name: CheckName::Given("Serf Health Status"),
            status: Health::Passing,
            notes: "",
            output: "Agent alive and reachable",
            service_id: "",
            service_name: "",
            service_tags: &[],
            kind: "",
            definition: Empty {},
            indexes: Indexes::OF_HOST,
        }
    }

    pub fn of_instance(instance: &'a Instance, indexes: Indexes) -> impl Iterator<Item = Check<'a>> {
        instance.checks.iter().map(move |check: &CheckState| Check {
            node: &instance.host,
            id: &check.id,
            name: match (&*check.name, &*check.kind) {
                ("", "maintenance") => CheckName::Given("Service Maintenance Mode"),
                ("", _) => CheckName::OfService(&instance.service),
                (name, _) => CheckName::Given(name),
            },
            status: check.status,
            notes: &check.notes,
            output: &check.output,
            service_id: &instance.id,
            service_name: &instance.service,
            service_tags: &instance.tags,
            kind: if check.kind == "command" {
                "script"
            } else {
                &check.kind
            },
            definition: Empty {},
            indexes,
        })
    }
}
