//! Asks the members whether a caller may change an instance, and remembers their consent.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};
use prost::Message;
use ring::digest::{SHA256, digest};
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use crate::Caller;

/// A withdrawn permission ends a caller's heartbeats after this time. Each question costs a write to the log.
const FRESH: Duration = Duration::from_secs(10);
/// How long a caller that was allowed before waits for members that do not respond.
const PATIENCE: Duration = Duration::from_millis(500);
const MAX_GRANTS: usize = 8_192;

/// For the hash of a caller's identity and a key, the time of the last question that was not refused.
#[derive(Default)]
pub(crate) struct Grants(Mutex<HashMap<Vec<u8>, Instant>>);

impl Grants {
    /// Fails unless `caller` may write `key`.
    pub async fn check(&self, caller: &dyn Caller, key: String) -> Result<(), Status> {
        if caller.is_unrestricted() {
            return Ok(());
        }
        let Some(identity) = caller.identity() else {
            return ask(caller, key).await;
        };
        let grant = digest(&SHA256, format!("{key} {identity}").as_bytes())
            .as_ref()
            .to_vec();
        let asked = self.0.lock().ignore_poison().get(&grant).copied();
        let answer = match asked {
            Some(asked) if asked.elapsed() < FRESH => return Ok(()),
            // Refused heartbeats would turn every TTL check critical during an outage.
            Some(_) => match timeout(PATIENCE, ask(caller, key)).await {
                Ok(Err(status)) if !matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) => {
                    Err(status)
                }
                _ => Ok(()),
            },
            None => ask(caller, key).await,
        };
        let mut grants = self.0.lock().ignore_poison();
        grants.remove(&grant);
        if answer.is_ok() {
            if grants.len() >= MAX_GRANTS {
                let mut times = Vec::from_iter(grants.values().copied());
                let median = *times.select_nth_unstable(MAX_GRANTS / 2).1;
                grants.retain(|_, asked| *asked > median);
            }
            grants.insert(grant, Instant::now());
        }
        answer
    }
}

async fn ask(caller: &dyn Caller, key: String) -> Result<(), Status> {
    // Members check the permissions for both branches, and without comparisons they never take this one.
    let put = request_op::Request::RequestPut(PutRequest {
        key: key.into(),
        ..PutRequest::default()
    });
    let probe = TxnRequest {
        failure: vec![RequestOp { request: Some(put) }],
        ..TxnRequest::default()
    };
    let request = probe.encode_to_vec().into();
    caller.call("/etcdserverpb.KV/Txn", request).await.map(drop)
}
