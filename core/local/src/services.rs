//! The look-ups of service discovery, as far as every language shares them.
//!
//! Instances are plain keys below `/services/`. A client's own key prefixes and its decryption keys do not apply to
//! them, so that all programs of a cluster find the same ones.

mod random;
mod tracker;

use cfgstore_client::services::{Choice, Health, Instance, Query, check_name};
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_common::printable;
use cfgstore_mirror::{Entry, Snapshot};

pub use random::Random;
pub use tracker::InstanceTracker;

use crate::from_mirror;

/// The result of a look-up, prepared for many uses.
pub struct InstanceListing {
    /// The instances of one data centre, in the order of their keys.
    pub instances: Vec<Instance>,
    /// The instances' weights, prepared for [`InstanceListing::pick`].
    pub choice: Choice,
}

impl InstanceListing {
    /// Prepares instances that already match their query.
    pub fn new(instances: Vec<Instance>) -> InstanceListing {
        InstanceListing {
            choice: Choice::of(&instances),
            instances,
        }
    }

    /// Reads the instances that `query` wants from the keys and values of its service.
    pub fn select<'a>(
        query: &Query,
        stored: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
    ) -> InstanceListing {
        let read = |(key, value)| Instance::read(key, value).filter(|instance| query.matches(instance));
        InstanceListing::new(stored.into_iter().filter_map(read).collect())
    }

    /// Chooses a healthy instance by weight.
    pub fn pick(&self) -> Option<&Instance> {
        thread_local!(static RANDOM: Random = Random::default());
        self.instances
            .get(self.choice.pick(RANDOM.with(Random::next_u64))?)
    }
}

/// Returns instances as a JSON array.
pub fn to_json(instances: &[Instance]) -> String {
    let items: Vec<String> = instances.iter().map(Instance::to_json).collect();
    format!("[{}]", items.join(","))
}

/// Fails if no service can have the name that `query` asks for.
pub fn check_query(query: &Query) -> Result<()> {
    check_name("the name of a service", &query.name)
}

/// Returns the memory that a query takes in a cache, in bytes.
pub fn query_bytes(query: &Query) -> usize {
    let texts = query.tags.iter().chain([&query.name]);
    texts.map(|text| size_of::<String>() + text.len()).sum()
}

/// Returns the keys below the prefix of a service. Fails with [`ErrorKind::Denied`] unless the snapshot has all of
/// them, because the unreadable instances would otherwise seem to be down.
pub fn service_entries<'a>(snapshot: &'a Snapshot, prefix: &'a str) -> Result<Vec<Entry<'a>>> {
    if !snapshot.covers_prefix(prefix.as_bytes()) {
        let message = cause!("this process has no permission to look up this service").hint(format!(
            "grant one of its roles the right to read the prefix {prefix}"
        ));
        return Err(Error::new(ErrorKind::Denied, message));
    }
    let entries = snapshot.iter_prefix(prefix.as_bytes());
    entries
        .map(|entry| entry.map_err(|error| from_mirror(&error)))
        .collect()
}

/// Reads the status of a heartbeat.
pub fn parse_health(status: &str) -> Result<Health> {
    Health::parse(status).ok_or_else(|| {
        let message = format!(
            "the status is \"{}\"; expected passing, warning or critical",
            printable(status)
        );
        Error::new(ErrorKind::InvalidArgument, message)
    })
}
