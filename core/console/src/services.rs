//! The call `/console/services`, which lists the registered instances of services, with the rights of the page's user.
//!
//! Each instance is a key below its service's prefix. The client's code decodes them, so that the page need not.

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::services::{Instance, prefix_of};
use cfgstore_gateway::response;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{decode_base64, invalid_argument, read_json, run_blocking};
use crate::store::UserStore;

const MAX_BODY_BYTES: usize = 64 << 10;
const KEYS_PER_PAGE: i64 = 1000;

/// Limits the reads that run at once. Further ones wait.
static CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(4);

/// The body of a request.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Question {
    /// Asks for the prefix of the keys of the service with this name.
    PrefixOf(String),
    /// Asks for the first page of instances in a range of keys. The start and the end are in base64.
    Read(String, String),
}

pub(crate) async fn handle_services(store: UserStore<'_>, body: &mut Body) -> Result<Response<Body>, Status> {
    let text =
        match Question::deserialize(read_json(body, MAX_BODY_BYTES).await?).map_err(invalid_argument)? {
            Question::PrefixOf(service) => json!(prefix_of(&service)).to_string(),
            Question::Read(key, range_end) => {
                let permit = CONCURRENCY_LIMIT.acquire().await;
                let request = RangeRequest {
                    key: decode_base64(key)?,
                    range_end: decode_base64(range_end)?,
                    limit: KEYS_PER_PAGE,
                    ..Default::default()
                };
                let response = store.call("/etcdserverpb.KV/Range", request).await?;
                // The work goes on if the browser disconnects, so it holds the permit.
                let (text, _permit) =
                    run_blocking(move || (page_of_instances(&response).to_string(), permit)).await?;
                text
            }
        };
    Ok(response::json(StatusCode::OK, text))
}

/// Returns the instances among the keys, and the key at which the next page begins, if there is one.
fn page_of_instances(RangeResponse { kvs, more, .. }: &RangeResponse) -> Value {
    let instances = kvs.iter().filter_map(|kv| Instance::read(&kv.key, &kv.value));
    let instances = Value::from_iter(instances.map(|instance| {
        let mut fields = json!(instance);
        fields["key"] = instance.key().into();
        fields["prefix"] = prefix_of(&instance.service).into();
        fields["endpoint"] = instance.endpoint().into();
        fields
    }));

    // A key with a zero byte appended is the first one after it.
    let next = match kvs.last() {
        Some(last) if *more => Some(BASE64_STANDARD.encode([&last.key[..], b"\0"].concat())),
        _ => None,
    };
    json!({ "instances": instances, "keys": kvs.len(), "next": next })
}
