//! Clients of a single member. They neither retry nor fail over, so tests see the member's own behaviour.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_tls::{ClientSettings, Connector};
use hyper_util::rt::TokioIo;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

/// Exceeds the time after which a member reports a timeout itself. That is twice the sum of five seconds and
/// two election timeouts, because a linearizable read may wait for the previous read round.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// An asynchronous client with one connection, which reconnects when necessary.
#[derive(Debug, Clone)]
pub struct Calls {
    channel: Channel,
    timeout: Duration,
}

/// The result of a read.
#[derive(Debug, Clone)]
pub struct Read {
    /// The revision of the store when it was read.
    pub revision: i64,
    /// The keys found, in order.
    pub kvs: Vec<KeyValue>,
    /// More keys follow.
    pub more: bool,
}

impl Calls {
    /// Creates a client that connects to `url` on first use. `timeout` limits each call.
    ///
    /// # Panics
    /// Panics if `url` is invalid.
    pub fn new(url: &str, timeout: Duration) -> Calls {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        Calls {
            channel: endpoint.connect_timeout(Duration::from_secs(10)).connect_lazy(),
            timeout,
        }
    }

    /// Like [`Calls::new`], over TLS.
    pub fn with_tls(url: &str, timeout: Duration, settings: &ClientSettings) -> Calls {
        let tls = Connector::new(settings).expect("valid TLS settings");
        let connector = tower::service_fn(move |uri: Uri| {
            let tls = tls.clone();
            async move {
                let address = uri.authority().expect("a host and a port");
                let socket = TcpStream::connect(address.as_str()).await?;
                socket.set_nodelay(true)?;
                tls.connect(address.host(), socket).await.map(TokioIo::new)
            }
        });
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        Calls {
            channel: endpoint.connect_with_connector_lazy(connector),
            timeout,
        }
    }

    /// Returns the underlying channel.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    async fn within<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, Status> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(response) => response.map(tonic::Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("the test's own deadline passed")),
        }
    }

    /// Writes a key and returns the new revision.
    pub async fn put(&self, key: Bytes, value: Bytes) -> Result<i64, Status> {
        let request = pb::PutRequest {
            key,
            value,
            ..Default::default()
        };
        let mut kv = pb::kv_client::KvClient::new(self.channel());
        let response = self.within(kv.put(request)).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Writes `value` if the stored value is bytewise smaller. Returns whether it was written.
    pub async fn put_if_greater(&self, key: Bytes, value: Bytes) -> Result<bool, Status> {
        let compare = pb::Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Value.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Value(value.clone())),
            ..Default::default()
        };
        let put = pb::PutRequest {
            key,
            value,
            ..Default::default()
        };
        let request = pb::TxnRequest {
            compare: vec![compare],
            success: vec![pb::RequestOp {
                request: Some(Request::RequestPut(put)),
            }],
            ..Default::default()
        };
        let mut kv = pb::kv_client::KvClient::new(self.channel());
        Ok(self.within(kv.txn(request)).await?.succeeded)
    }

    /// Reads one key.
    pub async fn get(&self, key: Bytes, serializable: bool) -> Result<Read, Status> {
        let request = pb::RangeRequest {
            key,
            serializable,
            ..Default::default()
        };
        self.range(request).await
    }

    /// Reads a range of keys.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<Read, Status> {
        let mut kv = pb::kv_client::KvClient::new(self.channel()).max_decoding_message_size(64 << 20);
        let response = self.within(kv.range(request)).await?;
        Ok(Read {
            revision: response.header.unwrap_or_default().revision,
            kvs: response.kvs,
            more: response.more,
        })
    }

    /// Reads all keys with this prefix in pages, at one revision.
    pub async fn prefix(&self, prefix: &str) -> Result<Read, Status> {
        let mut request = pb::RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: prefix_end(prefix),
            limit: 2_000,
            ..Default::default()
        };
        let mut whole = self.range(request.clone()).await?;
        while whole.more {
            let last = whole.kvs.last().expect("more follows the last").key.as_ref();
            request.key = [last, b"\0"].concat().into();
            request.revision = whole.revision;
            let page = self.range(request.clone()).await?;
            whole.kvs.extend(page.kvs);
            whole.more = page.more;
        }
        Ok(whole)
    }
}

/// Returns the end of the range of all keys with this prefix, which must not end in 0xff.
pub fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().expect("a prefix") += 1;
    end.into()
}

/// A blocking version of [`Calls`] that also has the membership and maintenance calls.
#[derive(Debug)]
pub struct MemberClient {
    // Declared first so that the connection is dropped before its runtime.
    calls: Calls,
    runtime: tokio::runtime::Runtime,
}

impl MemberClient {
    /// Creates a client of the member at `url`.
    pub fn new(url: &str) -> MemberClient {
        MemberClient::with_timeout(url, CALL_TIMEOUT)
    }

    /// Like [`MemberClient::new`], with another time limit for each call.
    pub fn with_timeout(url: &str, timeout: Duration) -> MemberClient {
        MemberClient::of(|| Calls::new(url, timeout))
    }

    /// Like [`MemberClient::new`], over TLS.
    pub fn with_tls(url: &str, settings: &ClientSettings) -> MemberClient {
        MemberClient::of(|| Calls::with_tls(url, CALL_TIMEOUT, settings))
    }

    fn of(calls: impl FnOnce() -> Calls) -> MemberClient {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("runtime");
        let calls = {
            let _entered = runtime.enter();
            calls()
        };
        MemberClient { calls, runtime }
    }

    /// Writes a key and returns the new revision.
    pub fn put(&self, key: &[u8], value: &[u8]) -> Result<i64, Status> {
        let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        self.runtime.block_on(self.calls.put(key, value))
    }

    /// Appends `bytes` to the members' logs but nothing to their state, with a transaction whose put is skipped.
    pub fn pad_log(&self, bytes: usize) -> Result<(), Status> {
        let put = pb::PutRequest {
            key: Bytes::from_static(b"padding"),
            value: vec![b'v'; bytes].into(),
            ..Default::default()
        };
        // A transaction without comparisons always takes its other branch.
        let txn = pb::TxnRequest {
            failure: vec![pb::RequestOp {
                request: Some(pb::request_op::Request::RequestPut(put)),
            }],
            ..Default::default()
        };
        let mut kv = pb::kv_client::KvClient::new(self.calls.channel());
        self.runtime.block_on(self.calls.within(kv.txn(txn))).map(drop)
    }

    /// Reads one key.
    pub fn get(&self, key: &[u8], serializable: bool) -> Result<Read, Status> {
        let key = Bytes::copy_from_slice(key);
        self.runtime.block_on(self.calls.get(key, serializable))
    }

    /// Returns the value of a key, by a linearizable read.
    pub fn value(&self, key: &[u8]) -> Result<Option<Bytes>, Status> {
        Ok(self.get(key, false)?.kvs.pop().map(|kv| kv.value))
    }

    /// Returns all keys with this prefix, as of one revision.
    pub fn prefix(&self, prefix: &str) -> Result<Read, Status> {
        self.runtime.block_on(self.calls.prefix(prefix))
    }

    /// Returns the member's status.
    pub fn status(&self) -> Result<pb::StatusResponse, Status> {
        let mut maintenance = pb::maintenance_client::MaintenanceClient::new(self.calls.channel());
        let call = maintenance.status(pb::StatusRequest::default());
        self.runtime.block_on(self.calls.within(call))
    }

    /// Transfers leadership to `target_id`. This client's member must be the leader.
    pub fn move_leader(&self, target_id: u64) -> Result<(), Status> {
        let mut maintenance = pb::maintenance_client::MaintenanceClient::new(self.calls.channel());
        let request = pb::MoveLeaderRequest { target_id };
        let call = maintenance.move_leader(request);
        self.runtime.block_on(self.calls.within(call)).map(|_| ())
    }

    /// Drops the history before `revision`.
    pub fn compact(&self, revision: i64) -> Result<(), Status> {
        let mut kv = pb::kv_client::KvClient::new(self.calls.channel());
        let request = pb::CompactionRequest {
            revision,
            physical: false,
        };
        let call = kv.compact(request);
        self.runtime.block_on(self.calls.within(call)).map(|_| ())
    }

    /// Lists the members of the cluster.
    pub fn members(&self) -> Result<Vec<pb::Member>, Status> {
        let mut cluster = pb::cluster_client::ClusterClient::new(self.calls.channel());
        let call = cluster.member_list(pb::MemberListRequest::default());
        Ok(self.runtime.block_on(self.calls.within(call))?.members)
    }

    /// Adds a member and returns its id, or 0 if it was already added.
    pub fn member_add(&self, peer_url: &str, learner: bool) -> Result<u64, Status> {
        let mut cluster = pb::cluster_client::ClusterClient::new(self.calls.channel());
        let request = pb::MemberAddRequest {
            peer_ur_ls: vec![peer_url.to_owned()],
            is_learner: learner,
        };
        let call = cluster.member_add(request);
        match self.runtime.block_on(self.calls.within(call)) {
            Ok(response) => Ok(response.member.unwrap_or_default().id),
            // An earlier attempt succeeded, but its response was lost.
            Err(error) if error.message() == "etcdserver: Peer URLs already exists" => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Removes a member. Also succeeds if it was already removed.
    pub fn member_remove(&self, id: u64) -> Result<(), Status> {
        let mut cluster = pb::cluster_client::ClusterClient::new(self.calls.channel());
        let call = cluster.member_remove(pb::MemberRemoveRequest { id });
        match self.runtime.block_on(self.calls.within(call)) {
            Ok(_) => Ok(()),
            Err(error) if error.code() == Code::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Makes a learner a voter.
    pub fn member_promote(&self, id: u64) -> Result<(), Status> {
        let mut cluster = pb::cluster_client::ClusterClient::new(self.calls.channel());
        let call = cluster.member_promote(pb::MemberPromoteRequest { id });
        self.runtime.block_on(self.calls.within(call)).map(|_| ())
    }
}
