//! Reports to clients how a written value violates its JSON schema. The error has a short text, and carries the details
//! in its gRPC metadata.

use std::borrow::Cow;

use bytes::Bytes;
use cfgstore_common::printable;
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_schema::Refusal;
use prost::Message;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata key under which an error carries an encoded `Violations` message.
const VIOLATIONS_METADATA_KEY: &str = "cfgstore-violations-bin";
/// Maximum size of that message before base64 encoding. Some clients accept only 8 KiB of metadata.
const MAX_REPORT_BYTES: usize = 4_096;
const MAX_VIOLATIONS_IN_MESSAGE: usize = 3;

/// Converts the violations of one key to their protobuf form. Each [`Refusal`] is from one schema. All violations are
/// counted, but only the first ones are listed.
pub fn violations_to_wire(key: &[u8], refusals: Vec<Refusal>) -> pb::Violations {
    let mut all = pb::Violations::default();
    for Refusal { pattern, violations } in refusals {
        all.count += violations.count;
        let capacity = cfgstore_schema::MAX_VIOLATIONS - all.violations.len();
        let listed = violations.list.into_iter().take(capacity);
        all.violations.extend(listed.map(|violation| pb::Violation {
            key: Bytes::copy_from_slice(key),
            path: violation.path,
            message: violation.message,
            pattern: pattern.clone(),
            schema_path: violation.schema_path,
        }));
    }
    all
}

/// Encodes as many violations as fit in [`MAX_REPORT_BYTES`].
pub fn encode_report(mut violations: pb::Violations) -> Bytes {
    // 16 bytes are reserved for the field `count`, and 4 for the protobuf tag and length of each violation.
    let mut size = 16;
    let fitting = violations.violations.iter().take_while(|violation| {
        size += violation.encoded_len() + 4;
        size <= MAX_REPORT_BYTES
    });
    let count = fitting.count();
    violations.violations.truncate(count);
    violations.encode_to_vec().into()
}

/// Returns the error status for schema violations.
pub fn violation_status(violations: pb::Violations) -> Status {
    status_from_report(encode_report(violations))
}

/// Returns the error status for an encoded report of violations.
pub fn status_from_report(report: Bytes) -> Status {
    let violations = pb::Violations::decode(report.clone()).unwrap_or_default();
    let mut status = Status::new(Code::FailedPrecondition, summarize(&violations));
    let details = MetadataValue::from_bytes(&report);
    status.metadata_mut().insert_bin(VIOLATIONS_METADATA_KEY, details);
    ErrorCode::SchemaViolation.attach(status)
}

/// Describes the first violations, for example
/// `cfgstore: /shop/db: /password is required (schema of /shop/*)`.
fn summarize(violations: &pb::Violations) -> String {
    let listed: Vec<String> = violations
        .violations
        .iter()
        .take(MAX_VIOLATIONS_IN_MESSAGE)
        .map(|violation| {
            let key = truncate(violation.key.escape_ascii().to_string());
            let subject = match violation.path.as_str() {
                "" => Cow::Borrowed("the value"),
                path => Cow::Owned(truncate(path.to_owned())),
            };
            let line = format!(
                "{key}: {subject} {} (schema of {})",
                violation.message,
                truncate(violation.pattern.clone())
            );
            // The line quotes the value and the schema, and reaches the terminal of any client, even etcdctl. So
            // control characters are escaped here.
            printable(&line).into_owned()
        })
        .collect();
    if listed.is_empty() {
        return "cfgstore: the value violates its schema".to_owned();
    }

    match violations.count.saturating_sub(listed.len() as u64) {
        0 => format!("cfgstore: {}", listed.join("; ")),
        more => format!("cfgstore: {}; and {more} more", listed.join("; ")),
    }
}

/// Shortens long text, because the message is sent in a header.
fn truncate(text: String) -> String {
    const MAX_BYTES: usize = 200;
    if text.len() <= MAX_BYTES {
        return text;
    }
    let end = (0..=MAX_BYTES)
        .rev()
        .find(|end| text.is_char_boundary(*end))
        .unwrap_or(0);
    format!("{}…", &text[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_fits_in_headers_and_reports_the_total_count() {
        let violation = pb::Violation {
            key: "k".repeat(60_000).into(),
            path: format!("/{}", "é".repeat(600)),
            message: "is required".to_owned(),
            pattern: "*".to_owned(),
            schema_path: "/required".to_owned(),
        };
        let small = pb::Violation {
            key: "k".into(),
            path: "/a".to_owned(),
            ..violation.clone()
        };
        let refuse = |first: &pb::Violation| {
            let mut list = vec![first.clone(); 1];
            list.extend(vec![small.clone(); 99]);
            violation_status(pb::Violations {
                violations: list,
                count: 7_000,
            })
        };
        let details = |status: &Status| {
            let details = status
                .metadata()
                .get_bin(VIOLATIONS_METADATA_KEY)
                .unwrap()
                .to_bytes()
                .unwrap();
            assert!(details.len() <= MAX_REPORT_BYTES);
            pb::Violations::decode(details).unwrap()
        };
        let status = refuse(&small);
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(
            status
                .message()
                .starts_with("cfgstore: k: /a is required (schema of *); ")
        );
        assert!(status.message().ends_with("and 6997 more"));
        assert!(details(&status).violations.len() > 50);
        assert_eq!(details(&status).count, 7_000);

        // Not even the first violation fits.
        let status = refuse(&violation);
        assert_eq!(status.message(), "cfgstore: the value violates its schema");
        assert_eq!(details(&status).count, 7_000);
    }
}
