//! The sentences with which Consul's API refuses the definition of an instance or a health check.

use super::definition::InvalidDefinition;
use crate::response::{ApiError, quoted};
use crate::router::NO_MESH;

impl From<InvalidDefinition<'_>> for ApiError {
    fn from(invalid: InvalidDefinition<'_>) -> ApiError {
        ApiError::bad_request(match invalid {
            InvalidDefinition::NoServiceName => "Missing service name".to_owned(),
            InvalidDefinition::NoCheckName => "Missing check name".to_owned(),
            InvalidDefinition::UsesConnect => format!("the field Connect is not supported: {NO_MESH}"),
            InvalidDefinition::CheckWithoutInstance => {
                "a host has no checks of its own; give the ServiceID of an instance".to_owned()
            }
            InvalidDefinition::UnknownStatus(status) => format!(
                "Invalid check status: {}; use passing, warning or critical",
                quoted(status)
            ),
            InvalidDefinition::NoTtlOrInterval => {
                "Invalid check: give a TTL, or HTTP or TCP with an Interval".to_owned()
            }
            InvalidDefinition::ThresholdAboveOne { field } => format!(
                "the field {field} is not supported above 1: each result counts, and --service-recovery-interval limits flapping"
            ),
        })
    }
}
