//! `/console/check` returns the warnings of `cfgctl` about writes. It reads the store with the rights of the page's user.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_check::{Facts, Store, Write};
use cfgstore_client::LiveKeyring;
use cfgstore_gateway::{Gateway, response};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::calls::{off_thread, read_json};

const MAX_BODY_BYTES: usize = 8 << 20;
const MAX_WRITES: usize = 16;

/// Further requests wait, with their bodies unread.
static RUNNING: Semaphore = Semaphore::const_new(4);

#[derive(Deserialize)]
struct Question {
    writes: Vec<Entry>,
    /// The server reports the schedules of a change set itself.
    #[serde(default)]
    is_change_set: bool,
}

/// The key and the value are in base64, and a secret is sealed already.
#[derive(Deserialize)]
struct Entry {
    key: String,
    value: Option<String>,
    #[serde(default)]
    expires: bool,
}

/// Serves `/console/check`. The caller must have checked the token, because the call is costly.
pub async fn check(
    gateway: &Gateway,
    head: &Parts,
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = RUNNING.acquire().await;
    let question: Question = serde_json::from_value(read_json(body, MAX_BODY_BYTES).await?)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    if question.writes.len() > MAX_WRITES {
        return Err(Status::invalid_argument(format!(
            "a request has at most {MAX_WRITES} writes"
        )));
    }
    let writes = Result::<Vec<_>, _>::from_iter(question.writes.into_iter().map(decode))?;
    let reader = Reader { gateway, head };
    let mut facts = Facts::read(&reader, &writes, 0).await?;
    if !question.is_change_set {
        facts.timelines = reader.timelines(&writes).await?;
    }
    let warnings = off_thread(move || {
        // The work goes on if the browser disconnects.
        let _permit = permit;
        cfgstore_check::check(
            &writes,
            &facts,
            keyring.and_then(|it| it.for_reading()).as_deref(),
        )
    });
    let warnings = warnings.await?.into_iter().map(|it| {
        json!({ "kind": it.kind, "key": BASE64_STANDARD.encode(it.key), "cause": it.cause, "hint": it.hint })
    });
    Ok(response::json(
        StatusCode::OK,
        Value::from_iter(warnings).to_string(),
    ))
}

fn decode(Entry { key, value, expires }: Entry) -> Result<Write, Status> {
    let bytes = |text| match BASE64_STANDARD.decode(text) {
        Ok(bytes) => Ok(Bytes::from(bytes)),
        Err(_) => Err(Status::invalid_argument("keys and values must be in base64")),
    };
    Ok(Write {
        expires,
        is_from_store: true,
        ..Write::new(&bytes(key)?, value.map(bytes).transpose()?)
    })
}

struct Reader<'a> {
    gateway: &'a Gateway,
    head: &'a Parts,
}

impl Reader<'_> {
    async fn call<T: prost::Message + Default>(
        &self,
        path: &'static str,
        request: impl prost::Message,
    ) -> Result<Option<T>, Status> {
        match self
            .gateway
            .call(self.head, path, request.encode_to_vec().into())
            .await
        {
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented) => Ok(None),
            response => Ok(T::decode(response?).ok()),
        }
    }

    async fn timelines(&self, writes: &[Write]) -> Result<Vec<pb::Timeline>, Status> {
        let write = |it: &Write| pb::Difference {
            key: it.key.clone(),
            proposed: it.value.clone(),
            ..Default::default()
        };
        let request = pb::TimelinesRequest {
            writes: writes.iter().map(write).collect(),
            ..Default::default()
        };
        let found: Option<pb::TimelinesResponse> =
            self.call("/cfgstore.v1.ChangeSets/Timelines", request).await?;
        Ok(found.unwrap_or_default().timelines)
    }
}

impl Store for Reader<'_> {
    type Error = Status;

    async fn range(&self, request: RangeRequest) -> Result<Option<RangeResponse>, Status> {
        // A member must not hold the values of a whole range for a page, so the keys are read one by one.
        if request.count_only {
            return Ok(None);
        }
        self.call("/etcdserverpb.KV/Range", request).await
    }

    async fn identity(&self) -> Result<Option<pb::IdentityResponse>, Status> {
        self.call("/cfgstore.v1.Access/Identity", pb::IdentityRequest {})
            .await
    }

    async fn schemas(&self) -> Result<Option<Vec<String>>, Status> {
        let found = self
            .call("/cfgstore.v1.Schemas/List", pb::ListSchemasRequest {})
            .await?;
        Ok(found.map(|it: pb::ListSchemasResponse| it.schemas.into_iter().map(|it| it.pattern).collect()))
    }
}
