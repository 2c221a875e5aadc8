//! The list of places at which written values violate their JSON schemas, as a server reports it with a refusal.

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::Violation;
use prost::Message;
use tonic::Status;

/// A list of schema violations, possibly truncated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Violations {
    /// The first violations: at most 100, and in an error only as many as fit in 4 kB. Their keys lack the
    /// client's prefix, and their patterns include it.
    pub list: Vec<Violation>,
    /// Total number of violations.
    pub count: u64,
}

impl Violations {
    pub(crate) fn of_wire(violations: pb::Violations) -> Violations {
        Violations {
            list: violations.violations,
            count: violations.count,
        }
    }

    /// Extracts the violations from a status. Returns `None` for other errors.
    pub(crate) fn of_status(status: &Status) -> Option<Violations> {
        let details = status
            .metadata()
            .get_bin("cfgstore-violations-bin")?
            .to_bytes()
            .ok()?;
        pb::Violations::decode(details).ok().map(Violations::of_wire)
    }
}
