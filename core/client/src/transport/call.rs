//! The description of one call to a server: its name, its key, and whether it writes.
//!
//! This decides how a failure is worded, and whether the call may be repeated. The macro `send!` makes such a call.

use std::time::Duration;

use cfgstore_vocabulary::{etcd, release_0_6};
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind, advice_topic};
use crate::message::Message;
use crate::transport::connection::Connection;
pub(crate) use crate::transport::frames::MAX_RESPONSE_BYTES;
use crate::transport::refusal::{Effect, Failure};

/// Number of rejected login tokens after which a call fails. Even a new token can be rejected, because each change to a
/// user or a role invalidates all JWTs.
pub(crate) const MAX_REJECTED_TOKENS: usize = 5;

/// The hint for a write whose outcome is unknown.
const MAY_HAVE_HAPPENED: &str = "it may have happened: read before you write again";

/// Describes a call, for error messages and retry decisions.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub name: &'a str,
    /// The key, prefix or name that the call refers to. May be empty.
    pub about: &'a [u8],
    /// Whether the call can change the store. Such a call is not repeated after an unknown outcome.
    pub writes: bool,
}

impl Call<'_> {
    pub fn new<'a>(name: &'a str, about: &'a [u8], writes: bool) -> Call<'a> {
        Call { name, about, writes }
    }

    pub fn read<'a>(name: &'a str, about: &'a [u8]) -> Call<'a> {
        Call::new(name, about, false)
    }

    pub fn write<'a>(name: &'a str, about: &'a [u8]) -> Call<'a> {
        Call::new(name, about, true)
    }

    fn describe(&self) -> String {
        if self.about.is_empty() {
            self.name.to_owned()
        } else {
            format!("{} of {}", self.name, printable(self.about))
        }
    }

    /// Converts a failed attempt into an error for the caller.
    pub fn error(&self, connection: &Connection, failure: &Failure) -> Error {
        let maybe_committed = self.writes && failure.effect == Effect::Unknown;
        // A rejected login token is reported as a temporary failure. It does not mean that the password is wrong, and
        // the next login may succeed.
        let kind = if failure.needs_login() {
            ErrorKind::Unavailable
        } else {
            failure.kind
        };

        let advice = if maybe_committed {
            MAY_HAVE_HAPPENED
        } else {
            failure.advice()
        };
        // An agent, the host's proxy for the cluster, passes on the message of its own client, which has the advice
        // already.
        let has_advice = match &failure.advice_topic {
            Some(topic) => topic == advice_topic(kind, maybe_committed),
            None => release_0_6::repeats_advice(&failure.text, advice),
        };
        let server_message =
            Message::ending_in(&failure.text, &failure.hint).hint(if has_advice { "" } else { advice });

        // The error has two texts: an exact one that begins with the call, and one for people that begins with the
        // cause. For example, "get of KEY failed at ADDRESS: CAUSE", and "CAUSE (get of KEY at ADDRESS)".
        let address = connection.endpoint().to_string();
        let call = format!("{} failed at {address}: ", self.describe());
        let mut for_people = server_message.clone();
        for_people.cause = self.cause_with_context(&server_message.cause, &address, failure);
        let error = Error::new(kind, "").with_code(failure.code);
        let error = error
            .with_texts(call, server_message.to_string(), for_people)
            .ending_in_advice(advice);
        if maybe_committed {
            error.with_unknown_effect()
        } else {
            error
        }
    }

    /// Words a cause for people. The call and the server's address follow in parentheses, but only where they help.
    fn cause_with_context(&self, cause: &str, address: &str, failure: &Failure) -> String {
        use ErrorKind::{Corrupt, Tls, TooLarge, Unauthenticated, Unsupported};
        let text = ["cfgstore: ", "cfgstore agent: ", "etcdserver: ", "mvcc: "]
            .iter()
            .fold(cause, |text, origin| text.strip_prefix(origin).unwrap_or(text));
        // The address helps if the fault lies with the server or the connection, and not with the request.
        let is_about_server = failure.effect != Effect::Refused
            || matches!(failure.kind, Corrupt | Tls | Unauthenticated | Unsupported);
        // Unlike ours, the texts of etcd and gRPC do not say what they are about.
        let is_from_etcd = etcd::without_origin(&failure.text).is_some();
        let call = if is_about_server {
            format!("{} at {address}", self.describe())
        } else if is_from_etcd || failure.kind == TooLarge || text.is_empty() {
            self.describe()
        } else {
            return text.to_owned();
        };
        match text {
            "" => format!("{call} failed"),
            cause => format!("{cause} ({call})"),
        }
    }

    /// Returns the error for a server at `address` that has not responded within `timeout`.
    pub fn timed_out(&self, address: &str, timeout: Duration) -> Error {
        let message = cause!(
            "{} got no response from {address} within {:.1} s",
            self.describe(),
            timeout.as_secs_f64()
        );
        if self.writes {
            Error::new(ErrorKind::Timeout, message.hint(MAY_HAVE_HAPPENED))
                .ending_in_advice(MAY_HAVE_HAPPENED)
                .with_unknown_effect()
        } else {
            let message = cause!("{message}; the server is overloaded, stuck, or has no leader");
            Error::new(ErrorKind::Timeout, message)
        }
    }
}

/// Creates a generated gRPC client on a connection.
macro_rules! on {
    ($client:ident, $connection:expr) => {{
        let origin = $connection.origin();
        $client::with_origin($connection, origin)
            .max_decoding_message_size($crate::transport::call::MAX_RESPONSE_BYTES)
    }};
}
pub(crate) use on;

/// Makes a call with `Client::call`. Each attempt sends a clone of the request, with the comment if there is one.
macro_rules! send {
    ($client:expr, $call:expr, $service:ident, $method:ident, $request:expr $(, $comment:ident)?) => {
        $client.call($call, |connection: $crate::transport::connection::Connection| {
            let request = $request.clone();
            $(let request = $comment.on(request);)?
            async move { $crate::transport::call::on!($service, connection).$method(request).await }
        })
    };
}
pub(crate) use send;

/// Wraps a message in a request with etcd's header `hasleader`. A server that has no Raft leader then refuses or ends
/// the stream.
pub(crate) fn request_requiring_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("hasleader", MetadataValue::from_static("true"));
    request
}
