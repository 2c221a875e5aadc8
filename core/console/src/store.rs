//! The store as the page's user may see it.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_common::prefix_range_end;
use cfgstore_gateway::Gateway;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::{
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse, request_op, response_op,
};
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_write_warnings::{Facts, Store, Write};
use hyper::http::request::Parts;
use tonic::{Code, Status};

pub(crate) const MAX_READ_BYTES: usize = 64 << 20;
const KEYS_PER_TRANSACTION: usize = 64;

pub(crate) fn too_much() -> Status {
    Status::out_of_range("this is too much for the console; use cfgctl")
}

/// The revision of each variable.
pub(crate) type Revisions = BTreeMap<String, i64>;

pub(crate) struct UserStore<'a> {
    pub gateway: &'a Gateway,
    pub head: &'a Parts,
}

impl UserStore<'_> {
    pub async fn call<T: prost::Message + Default>(
        &self,
        path: &'static str,
        request: impl prost::Message,
    ) -> Result<T, Status> {
        let response = self.gateway.call(self.head, path, request.encode_to_vec().into());
        T::decode(response.await?).map_err(|error| Status::internal(error.to_string()))
    }

    pub async fn optional<T: prost::Message + Default>(
        &self,
        path: &'static str,
        request: impl prost::Message,
    ) -> Result<Option<T>, Status> {
        match self.call(path, request).await {
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented) => Ok(None),
            response => response.map(Some),
        }
    }

    /// Returns one item for each key.
    pub async fn get_all(&self, mut keys: &[Bytes]) -> Result<Vec<Option<KeyValue>>, Status> {
        let read = |key: &Bytes| RequestOp {
            request: Some(request_op::Request::RequestRange(RangeRequest {
                key: key.clone(),
                ..Default::default()
            })),
        };
        let (mut all, mut size_bytes, mut count) = (Vec::new(), 0, KEYS_PER_TRANSACTION);
        while !keys.is_empty() {
            count = count.min(keys.len());
            let request = TxnRequest {
                success: keys[..count].iter().map(read).collect(),
                ..Default::default()
            };
            let found: TxnResponse = match self.call("/etcdserverpb.KV/Txn", request).await {
                // The member has a lower --max-txn-ops or --max-request-bytes.
                Err(status) if status.code() == Code::InvalidArgument && count > 1 => {
                    count /= 2;
                    continue;
                }
                found => found?,
            };
            keys = &keys[count..];
            size_bytes += prost::Message::encoded_len(&found);
            if size_bytes > MAX_READ_BYTES {
                return Err(too_much());
            }
            all.extend(found.responses.into_iter().map(|it| match it.response? {
                response_op::Response::ResponseRange(mut found) => found.kvs.pop(),
                _ => None,
            }));
        }
        Ok(all)
    }

    /// A limit of 0 reads all keys.
    pub async fn below(&self, prefix: String, limit: i64) -> Result<Vec<KeyValue>, Status> {
        let request = RangeRequest {
            range_end: prefix_range_end(prefix.as_bytes()),
            key: prefix.into(),
            limit,
            ..Default::default()
        };
        let found: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(found.kvs)
    }

    /// The environment must be declared, which bounds its size.
    pub async fn variables(&self, environment: &Name) -> Result<(Variables, Revisions), Status> {
        let keys = self.below(environment.folder(), 0).await?;
        let both = keys.iter().filter_map(|it| {
            let name = String::from_utf8_lossy(Name::of_key(&it.key)?.1).into_owned();
            Some((
                (name.clone(), Stored::parse(&it.value).ok()?),
                (name, it.mod_revision),
            ))
        });
        Ok(both.unzip())
    }

    pub async fn reveal(
        &self,
        environment: &Name,
        variables: Variables,
    ) -> Result<BTreeMap<String, Text>, Status> {
        let mut texts = BTreeMap::new();
        for (name, value) in variables {
            if let Stored::Plain(text) = value {
                texts.insert(name, text);
                continue;
            }
            let variables = vec![pb::SealedVariable {
                name: name.clone(),
                stored: value.encode().into(),
            }];
            let environment = environment.to_string();
            let request = pb::RevealRequest {
                environment,
                variables,
                exported_revision: 0,
            };
            let found: pb::RevealResponse = self.call("/cfgstore.v1.Environments/Reveal", request).await?;
            texts.extend(Text::parse(&found.templates.concat()).map(|text| (name, text)));
        }
        Ok(texts)
    }

    pub async fn facts(&self, writes: &[Write], is_change_set: bool) -> Result<Facts, Status> {
        let mut facts = Facts::read(self, writes, 0).await?;
        facts.is_change_set = is_change_set;
        if !is_change_set && !writes.is_empty() {
            facts.timelines = self.timelines(writes).await?;
        }
        Ok(facts)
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
        let found: Option<pb::TimelinesResponse> = self
            .optional("/cfgstore.v1.ChangeSets/Timelines", request)
            .await?;
        Ok(found.unwrap_or_default().timelines)
    }
}

impl Store for UserStore<'_> {
    type Error = Status;

    async fn range(&self, request: RangeRequest) -> Result<Option<RangeResponse>, Status> {
        // A member must not hold the values of a whole range for a page, so the keys are read one by one.
        if request.count_only {
            return Ok(None);
        }
        self.optional("/etcdserverpb.KV/Range", request).await
    }

    async fn identity(&self) -> Result<Option<pb::IdentityResponse>, Status> {
        self.optional("/cfgstore.v1.Access/Identity", pb::IdentityRequest {})
            .await
    }

    async fn schemas(&self) -> Result<Option<Vec<(String, Bytes)>>, Status> {
        let found = self
            .optional("/cfgstore.v1.Schemas/List", pb::ListSchemasRequest {})
            .await?;
        Ok(found.map(|it: pb::ListSchemasResponse| {
            it.schemas.into_iter().map(|it| (it.pattern, it.schema)).collect()
        }))
    }
}
