//! Lets the console's own calls read the store as the page's user.
//!
//! Each gRPC call goes through the gateway with the headers of the page's request, and so with its token. The console
//! can therefore see no more than its user may.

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
use cfgstore_write_warnings::{PlannedWrite, StoreBeforeWrite, WriterStore};
use hyper::http::request::Parts;
use tonic::{Code, Status};

pub(crate) const MAX_READ_BYTES: usize = 64 << 20;
const KEYS_PER_TRANSACTION: usize = 64;

/// Returns the error for a read that exceeds [`MAX_READ_BYTES`].
pub(crate) fn read_too_large_error() -> Status {
    Status::out_of_range("this is too much for the console; use cfgctl")
}

/// The revision of each variable.
pub(crate) type Revisions = BTreeMap<String, i64>;

/// The store, as the user of one request may see it.
pub(crate) struct UserStore<'a> {
    pub gateway: &'a Gateway,
    /// The head of the page's request, which has the token.
    pub head: &'a Parts,
}

impl UserStore<'_> {
    /// Calls the gRPC method at `path`.
    pub async fn call<T: prost::Message + Default>(
        &self,
        path: &'static str,
        request: impl prost::Message,
    ) -> Result<T, Status> {
        let response = self.gateway.call(self.head, path, request.encode_to_vec().into());
        T::decode(response.await?).map_err(|error| Status::internal(error.to_string()))
    }

    /// Like `call`, but returns `None` if the user may not make the call.
    pub async fn call_if_permitted<T: prost::Message + Default>(
        &self,
        path: &'static str,
        request: impl prost::Message,
    ) -> Result<Option<T>, Status> {
        match self.call(path, request).await {
            Err(status) if status.code() == Code::PermissionDenied => Ok(None),
            response => response.map(Some),
        }
    }

    /// Reads many keys in batches. Returns one item for each key, which is `None` if the key does not exist.
    pub async fn get_all(&self, mut keys: &[Bytes]) -> Result<Vec<Option<KeyValue>>, Status> {
        let read = |key: &Bytes| RequestOp {
            request: Some(request_op::Request::RequestRange(RangeRequest {
                key: key.clone(),
                ..Default::default()
            })),
        };
        let mut stored = Vec::new();
        let mut size_bytes = 0;
        let mut batch_size = KEYS_PER_TRANSACTION;

        while !keys.is_empty() {
            batch_size = batch_size.min(keys.len());
            let request = TxnRequest {
                success: keys[..batch_size].iter().map(read).collect(),
                ..Default::default()
            };
            let batch: TxnResponse = match self.call("/etcdserverpb.KV/Txn", request).await {
                // The server has a lower --max-txn-ops or --max-request-bytes, so retry with half as many keys.
                Err(status) if status.code() == Code::InvalidArgument && batch_size > 1 => {
                    batch_size /= 2;
                    continue;
                }
                result => result?,
            };
            keys = &keys[batch_size..];

            size_bytes += prost::Message::encoded_len(&batch);
            if size_bytes > MAX_READ_BYTES {
                return Err(read_too_large_error());
            }
            stored.extend(
                batch
                    .responses
                    .into_iter()
                    .map(|operation| match operation.response? {
                        response_op::Response::ResponseRange(mut range) => range.kvs.pop(),
                        _ => None,
                    }),
            );
        }
        Ok(stored)
    }

    /// Reads the keys below a prefix. A limit of 0 reads all of them.
    pub async fn get_prefix(&self, prefix: String, limit: i64) -> Result<Vec<KeyValue>, Status> {
        let request = RangeRequest {
            range_end: prefix_range_end(prefix.as_bytes()),
            key: prefix.into(),
            limit,
            ..Default::default()
        };
        let response: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(response.kvs)
    }

    /// Reads all variables of an environment. The caller must have checked that the environment exists. The read has no
    /// limit, and the server bounds the size only of real environments, not of any prefix.
    pub async fn read_variables(&self, environment: &Name) -> Result<(Variables, Revisions), Status> {
        let mut variables = Variables::new();
        let mut revisions = Revisions::new();
        let no_limit = 0;
        for kv in self.get_prefix(environment.folder(), no_limit).await? {
            if let Some((_, name)) = Name::of_key(&kv.key)
                && let Ok(stored) = Stored::parse(&kv.value)
            {
                let name = String::from_utf8_lossy(name).into_owned();
                variables.insert(name.clone(), stored);
                revisions.insert(name, kv.mod_revision);
            }
        }
        Ok((variables, revisions))
    }

    /// Returns the texts of variables. The server decrypts the secrets among them, one by one.
    pub async fn decrypt_variables(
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
            let response: pb::RevealResponse = self.call("/cfgstore.v1.Environments/Reveal", request).await?;
            texts.extend(Text::parse(&response.templates.concat()).map(|text| (name, text)));
        }
        Ok(texts)
    }

    /// Reads the state of the store that the warnings about these writes depend on. For a change set, which is a
    /// proposal for review, the server reports clashes with scheduled changes itself.
    pub async fn read_state_before_write(
        &self,
        writes: &[PlannedWrite],
        is_change_set: bool,
    ) -> Result<StoreBeforeWrite, Status> {
        let present_revision = 0;
        let mut state = StoreBeforeWrite::read(self, writes, present_revision).await?;
        state.is_change_set = is_change_set;
        if !is_change_set && !writes.is_empty() {
            state.timelines = self.read_timelines(writes).await?;
        }
        Ok(state)
    }

    /// Asks how the writes would combine with the changes that are scheduled for their keys.
    async fn read_timelines(&self, writes: &[PlannedWrite]) -> Result<Vec<pb::Timeline>, Status> {
        let difference = |write: &PlannedWrite| pb::Difference {
            key: write.key.clone(),
            proposed: write.value.clone(),
            ..Default::default()
        };
        let request = pb::TimelinesRequest {
            writes: writes.iter().map(difference).collect(),
            ..Default::default()
        };
        let response: Option<pb::TimelinesResponse> = self
            .call_if_permitted("/cfgstore.v1.ChangeSets/Timelines", request)
            .await?;
        Ok(response.unwrap_or_default().timelines)
    }
}

impl WriterStore for UserStore<'_> {
    type Error = Status;

    async fn range(&self, request: RangeRequest) -> Result<Option<RangeResponse>, Status> {
        // Refuse to count, so that no whole range is loaded into the server's memory for a browser. The checks for
        // warnings count a range before they read it. If the count is refused, they read their keys one by one instead.
        if request.count_only {
            return Ok(None);
        }
        self.call_if_permitted("/etcdserverpb.KV/Range", request).await
    }

    async fn identity(&self) -> Result<Option<pb::IdentityResponse>, Status> {
        self.call_if_permitted("/cfgstore.v1.Access/Identity", pb::IdentityRequest {})
            .await
    }

    async fn schemas(&self) -> Result<Option<Vec<(String, Bytes)>>, Status> {
        let response: Option<pb::ListSchemasResponse> = self
            .call_if_permitted("/cfgstore.v1.Schemas/List", pb::ListSchemasRequest {})
            .await?;
        let Some(response) = response else { return Ok(None) };
        let bindings = response.schemas.into_iter();
        Ok(Some(
            bindings
                .map(|binding| (binding.pattern, binding.schema))
                .collect(),
        ))
    }
}
