//! The list of a service's instances that the C library's look-ups return, and the functions that read and free it.
//!
//! An *instance* is one running copy of a service. It has one weight for when it is passing, and a second one for a
//! warning.
//!
//! `unfailing` runs a body that has no status, and returns its first argument after a panic.

use std::ffi::c_char;
use std::ptr;

use cfgstore_client::services::{Health, Instance};

use crate::boundary::{optional, take, unfailing};

/// The state of an instance or a check.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum cfgstore_health_t {
    /// It works.
    CFGSTORE_HEALTH_PASSING = 1,
    /// It works, and gets the share of its second weight.
    CFGSTORE_HEALTH_WARNING = 2,
    /// It does not work, and look-ups omit it.
    CFGSTORE_HEALTH_CRITICAL = 3,
}

/// An instance of a service. Its strings are UTF-8, NUL-terminated and never NULL. It is valid until its list is
/// freed. Later versions may add fields at the end.
#[repr(C)]
pub struct cfgstore_instance_t {
    /// Unique on its host.
    pub id: *const c_char,
    /// The name of its host.
    pub host: *const c_char,
    /// An IP address or a host name.
    pub address: *const c_char,
    /// Empty unless the agent answered the look-up.
    pub datacenter: *const c_char,
    /// The whole instance as a JSON object, with its tags, metadata and checks.
    pub json: *const c_char,
    /// The worst state of its checks.
    pub health: cfgstore_health_t,
    /// 0 if it has none.
    pub port: u16,
    /// The weight of its present state.
    pub weight: u16,
}

/// An immutable list of instances. Free it with cfgstore_instances_free().
pub struct cfgstore_instances_t {
    items: Vec<cfgstore_instance_t>,
    /// Owns the strings to which `items` point.
    _texts: Vec<String>,
}

impl cfgstore_instances_t {
    pub(crate) fn of<'a>(instances: impl IntoIterator<Item = &'a Instance>) -> cfgstore_instances_t {
        let mut texts = Vec::new();
        // Moving a `String` does not move its content, so the pointers stay valid.
        let mut keep = |text: &str| {
            let terminated = [text, "\0"].concat();
            let pointer = terminated.as_ptr().cast();
            texts.push(terminated);
            pointer
        };
        let item = |instance: &Instance| cfgstore_instance_t {
            id: keep(&instance.id),
            host: keep(&instance.host),
            address: keep(&instance.address),
            datacenter: keep(&instance.datacenter),
            json: keep(&instance.to_json()),
            health: match instance.status {
                Health::Passing => cfgstore_health_t::CFGSTORE_HEALTH_PASSING,
                Health::Warning => cfgstore_health_t::CFGSTORE_HEALTH_WARNING,
                Health::Critical => cfgstore_health_t::CFGSTORE_HEALTH_CRITICAL,
            },
            port: instance.port,
            weight: instance.weight(),
        };
        cfgstore_instances_t {
            items: instances.into_iter().map(item).collect(),
            _texts: texts,
        }
    }
}

/// Returns the number of instances, or 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_instances_count(instances: *const cfgstore_instances_t) -> usize {
    unfailing(0, || optional(instances).map_or(0, |list| list.items.len()))
}

/// Returns the instance at a zero-based index, or NULL if the index is out of range.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_instances_item(
    instances: *const cfgstore_instances_t,
    index: usize,
) -> *const cfgstore_instance_t {
    unfailing(ptr::null(), || {
        let found = optional(instances).and_then(|list| list.items.get(index));
        found.map_or(ptr::null(), |item| item)
    })
}

/// Frees a list with its instances. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_instances_free(instances: *mut cfgstore_instances_t) {
    unfailing((), || drop(take(instances)));
}
