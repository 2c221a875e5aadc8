//! Converts between JSON and encoded protobuf messages.

use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};
use tokio::sync::oneshot;
use tonic::Status;
use tonic::codegen::Bytes;

use crate::Resources;

/// Larger inputs are converted on a worker thread, so that they do not delay other calls.
const INLINE_BYTES: usize = 16 * 1024;
/// Maximum size of a response to convert. The conversion needs many times that size in memory.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Returns whether a message belongs to cfgstore's own calls, which need not behave like etcd's.
pub(super) fn is_own(kind: &MessageDescriptor) -> bool {
    kind.package_name() == "cfgstore.v1"
}

/// Encodes `json` as a message. Empty input gives an empty message. Field names may be in `.proto` style or
/// camel case. etcd's calls ignore unknown fields and trailing data. Ours refuse them, because a misspelt
/// `dry_run` would cause a write.
fn encode(kind: MessageDescriptor, json: &[u8]) -> Result<Bytes, Status> {
    if json.iter().all(u8::is_ascii_whitespace) {
        return Ok(Bytes::new());
    }
    let (is_strict, mut json) = (is_own(&kind), serde_json::Deserializer::from_slice(json));
    let invalid =
        |error| Status::invalid_argument(format!("the request is not the JSON that was expected: {error}"));
    let options = DeserializeOptions::new().deny_unknown_fields(is_strict);
    let message = DynamicMessage::deserialize_with_options(kind, &mut json, &options).map_err(invalid)?;
    if is_strict {
        json.end().map_err(invalid)?;
    }
    Ok(message.encode_to_vec().into())
}

/// Like [`encode`], but uses a worker for large input.
pub(super) async fn encode_off_thread(
    resources: &dyn Resources,
    kind: MessageDescriptor,
    json: Bytes,
) -> Result<Bytes, Status> {
    if json.len() <= INLINE_BYTES {
        return encode(kind, &json);
    }
    off_thread(resources, move || encode(kind, &json)).await
}

/// Converts an encoded message to JSON.
fn decode(kind: MessageDescriptor, message: Bytes) -> Result<String, Status> {
    let failed = |error: String| Status::internal(format!("the response cannot be written as JSON: {error}"));
    let message = DynamicMessage::decode(kind, message).map_err(|error| failed(error.to_string()))?;
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(true)
        .stringify_64_bit_integers(true);
    let mut json = Vec::new();
    message
        .serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)
        .map_err(|error| failed(error.to_string()))?;
    String::from_utf8(json).map_err(|error| failed(error.to_string()))
}

/// Like [`decode`], but uses a worker for a large message.
pub(super) async fn decode_off_thread(
    resources: &dyn Resources,
    kind: MessageDescriptor,
    message: Bytes,
) -> Result<String, Status> {
    if message.len() <= INLINE_BYTES {
        return decode(kind, message);
    }
    if message.len() > MAX_RESPONSE_BYTES {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: the response has {} bytes, and at most {MAX_RESPONSE_BYTES} are written as JSON: ask for less at a time, or use gRPC",
            message.len()
        )));
    }
    off_thread(resources, move || decode(kind, message)).await
}

async fn off_thread<T: Send + 'static>(
    resources: &dyn Resources,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let (sender, result) = oneshot::channel();
    resources.run(Box::new(move || drop(sender.send(work())))).await?;
    result
        .await
        .map_err(|_| Status::internal("the conversion did not run"))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paths::descriptors;
    use cfgstore_proto::etcdserverpb as pb;
    use prost_reflect::{FieldDescriptor, Kind};
    use serde_json::{Value, json};

    fn message(name: &str) -> MessageDescriptor {
        descriptors().get_message_by_name(name).unwrap()
    }

    #[track_caller]
    fn range(json: &str) -> pb::RangeRequest {
        let bytes = encode(message("etcdserverpb.RangeRequest"), json.as_bytes()).unwrap();
        pb::RangeRequest::decode(bytes).unwrap()
    }

    #[test]
    fn requests_are_read_leniently() {
        let expected = pb::RangeRequest {
            key: (&b"\xff\xef\xbe"[..]).into(),
            limit: 7,
            sort_order: 2,
            keys_only: true,
            ..Default::default()
        };
        for json in [
            r#"{"key":"/+++","limit":"7","sort_order":"DESCEND","keys_only":true}"#,
            r#"{"key":"_---","limit":7,"sortOrder":"DESCEND","keysOnly":true,"range_end":null}"#,
            r#" {"key":"/+++","limit":7,"sort_order":2,"keys_only":true,"bogus":{"a":[1]}} trailing"#,
        ] {
            assert_eq!(range(json), expected, "{json}");
        }
        assert_eq!(range(r#"{"key":"Zg"}"#).key, "f");
        assert_eq!(range(""), pb::RangeRequest::default());
        assert_eq!(range(" \n{}"), pb::RangeRequest::default());
    }

    #[test]
    fn malformed_requests_are_refused() {
        let deep = format!("{}{}", "{\"success\":[{\"request_txn\":".repeat(100_000), "1");
        for json in [
            "[]",
            "7",
            "{",
            "{\"key\":5}",
            "{\"key\":\"Z\"}",
            "{\"limit\":1.5}",
            "{\"limit\":\"x\"}",
            "\u{fffd}",
            "null",
        ] {
            encode(message("etcdserverpb.RangeRequest"), json.as_bytes()).expect_err(json);
        }
        encode(message("etcdserverpb.TxnRequest"), deep.as_bytes())
            .expect_err("the nesting depth is limited");
    }

    #[test]
    fn our_own_requests_are_read_strictly() {
        let kind = message("cfgstore.v1.RollbackRequest");
        encode(kind.clone(), b"{\"dryRun\":true}\n").unwrap();
        let error = encode(kind.clone(), br#"{"dryrun":true}"#).unwrap_err();
        assert!(error.message().contains("dryrun"), "{error}");
        encode(kind, br#"{}{"dry_run":true}"#).unwrap_err();
        encode(message("cfgstore.v1.SearchKeysRequest"), br#"{"scope":"NAME"}"#).unwrap_err();
    }

    /// Returns the JSON of an extreme value of a field, and of its default value.
    fn samples(field: &FieldDescriptor) -> [Value; 2] {
        match field.kind() {
            Kind::Double | Kind::Float => [json!(-1.5), json!(0.0)],
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => [json!(i32::MIN), json!(0)],
            Kind::Uint32 | Kind::Fixed32 => [json!(u32::MAX), json!(0)],
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => [json!(i64::MIN.to_string()), json!("0")],
            Kind::Uint64 | Kind::Fixed64 => [json!(u64::MAX.to_string()), json!("0")],
            Kind::Bool => [json!(true), json!(false)],
            Kind::String => [json!("\"é\n"), json!("")],
            Kind::Bytes => [json!("/+8A"), json!("")],
            Kind::Enum(kind) => {
                [kind.values().last().unwrap(), kind.default_value()].map(|value| json!(value.name()))
            }
            Kind::Message(entry) if field.is_map() => [
                json!({"1": samples(&entry.map_entry_value_field())[0]}),
                json!({}),
            ],
            Kind::Message(_) => [json!({}), json!({})],
        }
    }

    #[test]
    fn every_field_of_our_own_messages_converts_both_ways() {
        let mut checked = Vec::new();
        for kind in descriptors()
            .all_messages()
            .filter(|kind| is_own(kind) && !kind.is_map_entry())
        {
            for field in kind.fields() {
                let values = match samples(&field) {
                    both if field.is_list() => vec![json!(both)],
                    // An optional field and a member of a oneof differ from an absent one even with the default value.
                    both if field.supports_presence() => both.to_vec(),
                    [extreme, _] => vec![extreme],
                };
                for value in values {
                    let json = json!({field.name(): value}).to_string();
                    let bytes = encode(kind.clone(), json.as_bytes()).unwrap();
                    assert_eq!(
                        decode(kind.clone(), bytes).unwrap(),
                        json,
                        "{}",
                        field.full_name()
                    );
                }
                checked.push(field.full_name().to_owned());
            }
        }
        assert!(checked.contains(&"cfgstore.v1.ImportedNode.data".to_owned()));
    }

    #[test]
    fn responses_match_the_format_of_etcd() {
        let response = pb::TxnResponse {
            header: Some(pb::ResponseHeader {
                cluster_id: u64::MAX,
                member_id: 1,
                revision: -1,
                raft_term: 0,
            }),
            succeeded: true,
            responses: vec![pb::ResponseOp {
                response: Some(pb::response_op::Response::ResponseDeleteRange(
                    pb::DeleteRangeResponse::default(),
                )),
            }],
        };
        let json = decode(
            message("etcdserverpb.TxnResponse"),
            response.encode_to_vec().into(),
        )
        .unwrap();
        assert_eq!(
            json,
            r#"{"header":{"cluster_id":"18446744073709551615","member_id":"1","revision":"-1"},"succeeded":true,"responses":[{"response_delete_range":{}}]}"#
        );
        let alarm = pb::AlarmMember {
            member_id: 3,
            alarm: 1,
        };
        let json = decode(message("etcdserverpb.AlarmMember"), alarm.encode_to_vec().into()).unwrap();
        assert_eq!(json, r#"{"memberID":"3","alarm":"NOSPACE"}"#);
        let hash = pb::HashResponse {
            header: None,
            hash: 7,
        };
        let json = decode(message("etcdserverpb.HashResponse"), hash.encode_to_vec().into()).unwrap();
        assert_eq!(json, r#"{"hash":7}"#);
    }
}
