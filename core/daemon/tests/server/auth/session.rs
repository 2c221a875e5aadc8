//! A client that can call any RPC by its name, and a server with users.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::{Credentials, Password, Secret};
use cfgstore_server::Config;
use futures_util::{StreamExt, stream};
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use serde_json::Value;
use tokio::sync::oneshot;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::frames;
use crate::common::{TestServer, soon};
use crate::http_client::authority;
use crate::members::{Host, Proxy};

pub const OK: &str = "ok";
pub const NO_USER: &str = "InvalidArgument: etcdserver: user name is empty";
pub const BAD_TOKEN: &str = "Unauthenticated: etcdserver: invalid auth token";
pub const DENIED: &str = "PermissionDenied: etcdserver: permission denied";
pub const OLD_REVISION: &str = "InvalidArgument: etcdserver: revision of auth store is old";
pub const NO_SUCH_USER: &str = "FailedPrecondition: etcdserver: user name not found";
pub const NO_SUCH_ROLE: &str = "FailedPrecondition: etcdserver: role name not found";

pub static METHODS: LazyLock<Vec<(String, MethodDescriptor)>> =
    LazyLock::new(cfgstore_gateway::client_methods);

/// Expands the short notation of requests to JSON: `'text'` is a string, `<text>` is bytes, and the outer
/// braces are omitted.
pub fn json(fields: &str) -> String {
    let expand = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('\'', "\""),
        _ => format!("\"{}\"", BASE64_STANDARD.encode(part)),
    };
    format!(
        "{{{}}}",
        fields
            .split(['<', '>'])
            .enumerate()
            .map(expand)
            .collect::<String>()
    )
}

/// Describes a result in the form of the constants above. A cancelled watch counts as its reason.
pub fn outcome(result: Result<Value, Status>) -> String {
    match result {
        Ok(response) => match response["cancelReason"]
            .as_str()
            .or(response["cancel_reason"].as_str())
        {
            Some(reason) => reason
                .strip_prefix("rpc error: code = ")
                .unwrap()
                .replace(" desc =", ":"),
            None => OK.to_owned(),
        },
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

/// Starts a server with the users of [`Session::enable_auth`], and returns an anonymous session.
pub async fn start(change: impl FnOnce(&mut Config)) -> (TestServer, Session) {
    let server = TestServer::start_with(|config| {
        config.auth.bcrypt_cost = 4;
        change(config);
    })
    .await;
    // On a host with access rules, the port refuses everybody until authentication is on.
    Session::new(server.connect_socket().await).enable_auth().await;
    let session = Session::new(server.channel.clone());
    (server, session)
}

/// Starts an agent that logs in to `server` as `user`.
pub async fn start_agent(server: &TestServer, user: &str, local_access: &[&str]) -> Host {
    let address = authority(&server.server.urls()[0]).parse().ok();
    Host::start_with(&[&Proxy::to(address)], |config| {
        config.local_access = local_access.iter().map(ToString::to_string).collect();
        config.credentials = Some(Credentials {
            user: user.to_owned(),
            password: Password::Text(Secret::new(format!("secret-{user}"))),
        });
    })
    .await
}

#[derive(Clone)]
pub struct Session {
    channel: Channel,
    /// The socket at which calls are made in frames, instead of on the channel.
    frames: Option<PathBuf>,
    metadata: MetadataMap,
}

impl Session {
    pub fn new(channel: Channel) -> Session {
        Session {
            channel,
            frames: None,
            metadata: MetadataMap::new(),
        }
    }

    /// Creates `root`, and the users and roles `a` and `b` for the prefixes `a/` and `b/`.
    pub async fn enable_auth(&self) {
        for name in ["root", "a", "b"] {
            self.ok(
                "Auth/UserAdd",
                &format!("'name':'{name}','password':'secret-{name}'"),
            )
            .await;
            self.ok("Auth/RoleAdd", &format!("'name':'{name}'")).await;
            self.ok("Auth/UserGrantRole", &format!("'user':'{name}','role':'{name}'"))
                .await;
            self.grant(name, "READWRITE", name).await;
        }
        self.ok("Auth/AuthEnable", "").await;
    }

    pub async fn grant(&self, role: &str, kind: &str, directory: &str) {
        let permission = format!("'permType':'{kind}','key':<{directory}/>,'range_end':<{directory}0>");
        self.ok(
            "Auth/RoleGrantPermission",
            &format!("'name':'{role}','perm':{{{permission}}}"),
        )
        .await;
    }

    pub fn with(&self, name: &'static str, value: &str) -> Session {
        let mut session = self.clone();
        session.metadata.insert(name, value.parse().unwrap());
        session
    }

    pub fn in_frames(&self, socket: &Path) -> Session {
        Session {
            frames: Some(socket.to_owned()),
            ..self.clone()
        }
    }

    pub async fn token(&self, user: &str) -> String {
        let response = self
            .ok(
                "Auth/Authenticate",
                &format!("'name':'{user}','password':'secret-{user}'"),
            )
            .await;
        response["token"].as_str().unwrap().to_owned()
    }

    pub async fn log_in(&self, user: &str) -> Session {
        self.with("token", &self.token(user).await)
    }

    /// Starts a call of `Service/Method`. A stream of requests stays open.
    pub async fn open(&self, name: &str, requests: &[&str]) -> Result<Responses, Status> {
        let (_, at_once) = oneshot::channel();
        self.open_delayed(name, requests, at_once).await
    }

    /// Like [`Session::open`], but sends only the headers until the sender of `delay` is dropped.
    pub async fn open_delayed(
        &self,
        name: &str,
        requests: &[&str],
        delay: oneshot::Receiver<()>,
    ) -> Result<Responses, Status> {
        let (path, method) = METHODS
            .iter()
            .find(|(path, _)| path.ends_with(&format!(".{name}")))
            .expect(name);
        let mut messages = Vec::new();
        for fields in requests {
            let value: Value = serde_json::from_str(&json(fields)).expect(fields);
            messages.push(DynamicMessage::deserialize(method.input(), value).expect(fields));
        }
        let rest = stream::pending().take(method.is_client_streaming().into());
        let messages = stream::once(async move {
            let _ = delay.await;
            stream::iter(messages)
        });
        let mut request = Request::new(messages.flatten().chain(rest));
        *request.metadata_mut() = self.metadata.clone();
        let (path, codec) = (path.parse().unwrap(), Dynamic(method.output()));
        let response = if let Some(socket) = self.frames.clone() {
            let channel = tower::service_fn(move |request| Box::pin(frames::call(socket.clone(), request)));
            soon(Grpc::new(channel).streaming(request, path, codec)).await?
        } else {
            let mut grpc = Grpc::new(self.channel.clone());
            grpc.ready().await.unwrap();
            soon(grpc.streaming(request, path, codec)).await?
        };
        Ok(Responses(response.into_inner()))
    }

    /// Returns the first response of a call.
    pub async fn call(&self, name: &str, fields: &str) -> Result<Value, Status> {
        self.open(name, &[fields]).await?.next().await
    }

    pub async fn ok(&self, name: &str, fields: &str) -> Value {
        self.call(name, fields).await.expect(name)
    }

    pub async fn expect(&self, name: &str, fields: &str, expected: &str) {
        assert_eq!(
            outcome(self.call(name, fields).await),
            expected,
            "{name} {fields}"
        );
    }
}

pub struct Responses(Streaming<Value>);

impl Responses {
    pub async fn next(&mut self) -> Result<Value, Status> {
        Ok(soon(self.0.message())
            .await?
            .expect("the stream has another message"))
    }
}

/// A codec for responses of the given type.
#[derive(Clone)]
struct Dynamic(MessageDescriptor);

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = Value;
    type Encoder = Dynamic;
    type Decoder = Dynamic;

    fn encoder(&mut self) -> Dynamic {
        self.clone()
    }

    fn decoder(&mut self) -> Dynamic {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer).unwrap();
        Ok(())
    }
}

impl Decoder for Dynamic {
    type Item = Value;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Value>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), buffer).unwrap();
        Ok(Some(serde_json::to_value(message).unwrap()))
    }
}
