//! Tells apart the errors that share an [`ErrorCode`](cfgstore_proto::ErrorCode). A released error keeps its code, so a
//! finer distinction travels beside it, as one of the [`codes`](crate::codes).

use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::release_0_6;

const METADATA: &str = "cfgstore-error-detail";

/// Adds a detail to an error.
pub fn attach(detail: &'static str, mut status: Status) -> Status {
    status
        .metadata_mut()
        .insert(METADATA, MetadataValue::from_static(detail));
    status
}

/// Returns the detail of an error, if it has one.
pub fn of(status: &Status) -> Option<&str> {
    match status.metadata().get(METADATA) {
        Some(detail) => detail.to_str().ok(),
        None => release_0_6::detail_of_error(status),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_proto::ErrorCode;

    use super::*;
    use crate::codes::IMPORT_CONFLICT;

    #[test]
    fn a_conflict_of_an_import_is_recognised_from_any_version() {
        let changed = |text: &str| ErrorCode::KeyChanged.attach(Status::failed_precondition(text));
        let old_text = format!("both have changed: A; {}", release_0_6::IMPORT_CONFLICT_HINT);
        for (status, detail) in [
            (
                attach(IMPORT_CONFLICT, changed("reworded")),
                Some(IMPORT_CONFLICT),
            ),
            (changed(&old_text), Some(IMPORT_CONFLICT)),
            (changed("A has changed meanwhile; try again"), None),
            (Status::failed_precondition(&old_text), None),
        ] {
            assert_eq!(of(&status), detail, "{status}");
        }
    }
}
