//! Calls any method of the server by its name, with a request and a response in JSON.
//!
//! The server offers every gRPC method through a JSON gateway too. With this one call, the bindings for PHP, C and
//! Python need no code for each method. For example, the method `kv/range` is an HTTP POST to `/v3/kv/range`.

use bytes::Bytes;
use cfgstore_paths::json;
use cfgstore_proto::rpc::{NATIVE_HEADER, RPCS};
use http_body_util::Full;
use serde_json::value::RawValue;
use tonic::body::Body;
use tonic::codegen::http::{Request, header};
use tonic::{Response, Status};

use crate::client::Client;
use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind, Result};
use crate::message::Message;
use crate::transport::call::Call;
use crate::transport::connection::Connection;
use crate::transport::http::{MAX_BODY_BYTES, fetch, json_status};

const MAX_NAME_BYTES: usize = 128;

/// The streaming methods that go on until the caller hangs up. They are refused, because [`Client::call_json`] collects
/// the whole response before it returns.
const ENDLESS_STREAMS: [&str; 5] = [
    "watch",
    "election/observe",
    "access/watch",
    "agent/hold",
    "hosts/report",
];

impl Client {
    /// Posts `request`, a JSON object, to the gateway's path `/v3/<method>`. An empty request counts as `{}`. Returns
    /// the response object, or for a streaming method a JSON list of its messages.
    ///
    /// Keys and values are sent as they are: the client adds no key prefix, and encrypts and decrypts nothing.
    ///
    /// A method that this version does not know is sent too, and counts as a write.
    pub async fn call_json(&self, method: &[u8], request: Bytes) -> Result<Bytes> {
        let name = parse_method_name(method)?;
        let request = if request.is_empty() { "{}".into() } else { request };
        check_request(&name, &request)?;

        let path = format!("/v3/{name}");
        let known = RPCS.iter().find(|rpc| rpc.json_paths().contains(&path));
        // `writes` decides whether a failed attempt may be repeated. A method counts as a write unless `RPCS`, the
        // table of all methods, marks it as retryable. A snapshot is the exception. It only reads, but lacks that mark,
        // because the agent (the proxy on each host) does not repeat its stream.
        let only_reads = name == "maintenance/snapshot" || known.is_some_and(|rpc| rpc.retryable);
        let writes = !only_reads;
        // This explanation goes into the error if the server does not have the path.
        let not_found_message = match known {
            Some(_) => &cause!("it lacks this JSON path, as does etcd without TLS"),
            None => &cause!("there is no such method").hint("check its name"),
        };

        let attempt = |connection: Connection| {
            let mut post = Request::post(format!("{}v3/{name}", connection.origin()))
                .header(header::CONTENT_TYPE, "application/json")
                .header(NATIVE_HEADER, "true");
            // The token goes into `Authorization`, because etcd's gateway ignores the header in which gRPC calls
            // carry it.
            if let Some(token) = connection.token() {
                post = post.header(header::AUTHORIZATION, token);
            }
            let body = Body::new(Full::new(request.clone()));
            async move {
                // `fetch` gives `None` for a body that is too large.
                let response_body = fetch(connection, post, body, not_found_message).await?;
                let json = response_body.map(body_to_json).transpose();
                json.map(Response::new)
            }
        };
        let call = Call {
            name: "call",
            about: name.as_bytes(),
            writes,
        };
        // The response is `None` if its body was too large.
        let response = self.call(call, attempt).await?;
        response.ok_or_else(|| response_too_large(&name, writes))
    }
}

fn response_too_large(name: &str, writes: bool) -> Error {
    let message = format!("the response of {name} is larger than {MAX_BODY_BYTES} bytes");
    if writes {
        Error::new(ErrorKind::Internal, message + "; its writes have happened").with_unknown_effect()
    } else {
        Error::new(
            ErrorKind::TooLarge,
            Message::new(message).hint("ask for less at once"),
        )
    }
}

/// Validates a method's name, and returns it in lower case. The name becomes a part of a URL, so characters such as `.`
/// and `?` are refused: `../metrics` must not reach another page.
fn parse_method_name(method: &[u8]) -> Result<String> {
    let is_part = |part: &[u8]| {
        !part.is_empty()
            && part
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte))
    };
    if method.len() > MAX_NAME_BYTES || !method.split(|byte| *byte == b'/').all(is_part) {
        return Err(Error::invalid(
            cause!("{} is not the name of a method", printable(method))
                .hint("use the path below /v3/, such as \"history/listretention\""),
        ));
    }
    Ok(String::from_utf8_lossy(method).to_ascii_lowercase())
}

/// Refuses an endless stream, and a request that is not exactly one JSON object. The server would ignore text after the
/// first object, or take it for a second request.
fn check_request(name: &str, request: &[u8]) -> Result<()> {
    // The request is only scanned, and never decoded into a tree, because deep nesting would overflow a small stack.
    // The method `history/changes` is endless only with `"follow": true`.
    let follows = || matches!(json::find(request, b"follow"), Some(b"true"));
    let problem = match serde_json::from_slice::<&RawValue>(request) {
        Err(error) => format!("the request is not JSON: {error}"),
        Ok(value) if !value.get().starts_with('{') => "the request is not a JSON object".to_owned(),
        Ok(_) if ENDLESS_STREAMS.contains(&name) || (name == "history/changes" && follows()) => {
            let message = cause!("cannot call {name}: its stream never ends");
            return Err(Error::invalid(message.hint("use a watch to follow changes")));
        }
        Ok(_) => return Ok(()),
    };
    Err(Error::invalid(format!("cannot call {name}: {problem}")))
}

/// Converts the body of a response to one JSON value.
///
/// A single response has no line end, and is returned as it is. A stream has a line `{"result": …}` for each message,
/// and becomes the list of these results. If the stream has failed, its last line is `{"error": …}`, and that error is
/// returned.
fn body_to_json(body: Bytes) -> std::result::Result<Bytes, Status> {
    let invalid = || Status::unknown("the response is not the JSON of a gateway");
    let is_single_response = body.last().is_some_and(|last| *last != b'\n');
    if is_single_response {
        let is_object = json::parse(&body).is_some_and(|text| text.starts_with('{'));
        return if is_object { Ok(body) } else { Err(invalid()) };
    }

    let lines = body.split_inclusive(|byte| *byte == b'\n');
    let messages = lines
        .map(|line| json::find(line, b"result").ok_or_else(|| json_status(line).unwrap_or_else(invalid)));
    let list = messages.collect::<std::result::Result<Vec<_>, _>>()?.join(&b',');
    Ok([b"[", &list[..], b"]"].concat().into())
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn a_stream_becomes_a_list_unless_it_fails() {
        let of = |body: &'static str| body_to_json(body.into()).map_err(|status| status.code());
        assert_eq!(of(r#"{"result":1}"#).unwrap(), r#"{"result":1}"#);
        assert_eq!(of("").unwrap(), "[]");
        assert_eq!(
            of("{\"result\":{}}\n{\"result\":{\"a\":1.50}}\n").unwrap(),
            r#"[{},{"a":1.50}]"#
        );
        let failed = "{\"result\":{}}\n{\"error\":{\"grpc_code\":11,\"message\":\"pruned\"}}\n";
        assert_eq!(of(failed), Err(Code::OutOfRange));
        for foreign in ["<html>", "<html>\n", "1", "{\"result\":{}}\n{\"res"] {
            assert_eq!(of(foreign), Err(Code::Unknown), "{foreign}");
        }
    }

    #[test]
    fn the_endless_streams_exist() {
        for name in ENDLESS_STREAMS {
            let path = format!("/v3/{name}");
            assert!(
                RPCS.iter()
                    .any(|rpc| rpc.long_running && rpc.json_paths().contains(&path)),
                "{name}"
            );
        }
    }
}
