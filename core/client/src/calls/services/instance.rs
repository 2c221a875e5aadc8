//! How the store holds one instance of a service, for service discovery: a JSON record in the key
//! `/services/NAME/ID@HOST`. The instance's host writes it, and look-ups on all hosts read it.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

/// The keys of all instances begin with this. A client's prefix does not apply.
pub const PREFIX: &str = "/services/";

/// The characters that are percent-encoded in the parts of a key: all but letters, digits and `-_.:`. So a part cannot
/// contain the separators `/` and `@`, or a character that ZooKeeper's clients refuse in a path.
const ESCAPED_IN_KEYS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b':');

/// Returns the prefix of the keys of a service's instances. Names match without regard to ASCII case.
pub fn prefix_of(service: &str) -> String {
    let name = service.to_ascii_lowercase();
    format!("{PREFIX}{}/", utf8_percent_encode(&name, ESCAPED_IN_KEYS))
}

/// Returns the key of an instance. An id is unique only on its host.
pub fn key_of(service: &str, id: &str, host: &str) -> String {
    let [id, host] = [id, host].map(|part| utf8_percent_encode(part, ESCAPED_IN_KEYS));
    format!("{}{id}@{host}", prefix_of(service))
}

/// The state of a check or an instance, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// It works.
    Passing,
    /// It works, and is chosen according to [`Weights::warning`].
    Warning,
    /// It does not work, and look-ups omit it.
    Critical,
}

impl Health {
    /// All states, from best to worst.
    pub const ALL: [Health; 3] = [Health::Passing, Health::Warning, Health::Critical];

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Health::Passing => "passing",
            Health::Warning => "warning",
            Health::Critical => "critical",
        }
    }

    /// Reverses [`Health::name`].
    pub fn parse(name: &str) -> Option<Health> {
        Health::ALL.into_iter().find(|health| health.name() == name)
    }
}

/// The relative weights with which a look-up chooses an instance, for each healthy state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Weights {
    /// While all checks pass.
    pub passing: u16,
    /// While a check warns.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Weights {
        Weights {
            passing: 1,
            warning: 1,
        }
    }
}

/// The part of a health check that is published to every host. Its target and its output stay on its own host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckState {
    /// Unique on its host.
    pub id: String,
    /// A label for people. It may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// `ttl`, `http`, `tcp`, `command` or `maintenance`.
    pub kind: String,
    /// The published state.
    pub status: Health,
    /// The registration's notes, or the reason for maintenance.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub notes: String,
    /// The last result. Only the list of a host's own instances has it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
}

/// One instance of a service. Unknown fields are ignored, so that a later release can add some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// The name of the service, as it was registered.
    pub service: String,
    /// Unique on its host.
    pub id: String,
    /// The name of its host.
    pub host: String,
    /// An IP address or a host name.
    pub address: String,
    /// 0 if it has none.
    pub port: u16,
    /// The worst state of its checks.
    pub status: Health,
    /// Labels that a look-up can demand.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Free-form metadata for its clients.
    #[serde(default)]
    pub meta: BTreeMap<String, String>,
    /// How often it is chosen, relative to the other instances.
    #[serde(default)]
    pub weights: Weights,
    /// Its checks, and one more during maintenance.
    #[serde(default)]
    pub checks: Vec<CheckState>,
    /// The address of its host.
    #[serde(default)]
    pub host_address: String,
    /// Whether the registration named the address. Otherwise it is that of the host.
    #[serde(default)]
    pub has_own_address: bool,
    /// Set only in the result of a look-up that the agent answered.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub datacenter: String,
}

impl Instance {
    /// Parses a stored instance. Returns `None` for any other key below [`PREFIX`], which applications may have used
    /// for their own data.
    ///
    /// The record must name the service, id and host of its key. Permissions apply to keys, so without that check,
    /// somebody who may write one service could pose as another.
    pub fn read(key: &[u8], value: &[u8]) -> Option<Instance> {
        let instance: Instance = serde_json::from_slice(value).ok()?;
        (instance.key().as_bytes() == key).then_some(instance)
    }

    /// Returns its key.
    pub fn key(&self) -> String {
        key_of(&self.service, &self.id, &self.host)
    }

    /// Returns its address, with the port if it has one.
    pub fn endpoint(&self) -> String {
        match (&self.address, self.port) {
            (address, 0) => address.clone(),
            (address, port) if address.contains(':') => format!("[{address}]:{port}"),
            (address, port) => format!("{address}:{port}"),
        }
    }

    /// Returns its JSON text.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("every key of the record is a string")
    }

    /// Returns whether it may get requests.
    pub fn is_healthy(&self) -> bool {
        self.status != Health::Critical
    }

    /// Returns whether it has a tag, without regard to ASCII case.
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own.eq_ignore_ascii_case(tag))
    }

    /// Returns the weight of its present state.
    pub fn weight(&self) -> u16 {
        match self.status {
            Health::Passing => self.weights.passing,
            Health::Warning => self.weights.warning,
            Health::Critical => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_or_id_can_reach_another_key() {
        assert_eq!(key_of("Pay", "a:1", "web-1"), "/services/pay/a:1@web-1");
        assert_eq!(key_of("a/b", "c@d%", "e/f"), "/services/a%2Fb/c%40d%25@e%2Ff");
    }

    #[test]
    fn only_a_value_that_fits_its_key_is_an_instance() {
        let value =
            br#"{"service":"Pay","id":"1","host":"h","address":"::1","port":1,"status":"warning","new":1}"#;
        let instance = Instance::read(b"/services/pay/1@h", value).unwrap();
        assert!(instance.is_healthy() && instance.weight() == 1);
        assert_eq!(Instance::read(b"/services/mail/1@h", value), None);
        assert_eq!(Instance::read(b"/services/pay/1@h", b"{\"timeout\":3}"), None);
    }
}
