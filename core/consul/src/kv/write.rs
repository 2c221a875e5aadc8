//! Answers the writes of Consul's key-value API: `PUT` and `DELETE kv/…`, and `PUT txn`.
//!
//! A plain put or deletion is sent straight to the store. Everything else has to read first, which `transaction.rs`
//! does.

use std::fmt::Write;

use cfgstore_client::StoreRevision;
use cfgstore_discovery::Caller;
use cfgstore_proto::etcdserverpb::compare::TargetUnion::{Lease, Value};
use cfgstore_proto::etcdserverpb::{RequestOp, TxnRequest};
use hyper::{Method, StatusCode};

use super::Kv;
use super::calls::{self, compare_equal, delete, put, unconditional_txn};
use super::entry::{render_array, render_string};
use super::layout::single_key_range;
use super::operation::{Operation, Verb};
use crate::request::Request;
use crate::response::{ApiError, JSON, Response};

impl Kv {
    pub(super) async fn handle_write(
        &self,
        request: &Request,
        operation: Operation,
    ) -> Result<Response, ApiError> {
        if self
            .try_write_without_reading(&*request.caller, &operation)
            .await?
        {
            return Ok(Response::json(&true));
        }

        let operations = [operation];
        let outcome = self.transact(request, &operations).await?;
        // As in Consul, a condition that does not hold is the answer `false`, and an invalid operation is status 500.
        match outcome.err().and_then(|mut failures| failures.pop()) {
            None => Ok(Response::json(&true)),
            Some((position, failure)) if failure.is_invalid() => {
                let text = failure.describe(&operations[position]);
                Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text))
            }
            Some(_) => Ok(Response::json(&false)),
        }
    }

    /// Tries to make a put or deletion without flags in one call, which other writers cannot make fail. Returns false
    /// if the operation needs a full transaction instead.
    async fn try_write_without_reading(
        &self,
        caller: &dyn Caller,
        operation: &Operation,
    ) -> Result<bool, ApiError> {
        if !matches!((operation.verb, operation.flags), (Verb::Set | Verb::Delete, 0)) {
            return Ok(false);
        }
        self.layout.check_writable(&operation.name)?;
        let name = operation.name.as_bytes();
        let key = self.layout.key(name);
        if operation.verb == Verb::Delete {
            // The key's side record, which holds its flags and holder, is deleted with it.
            let fallback = delete(single_key_range(key));
            let both = unconditional_txn([
                fallback.clone(),
                delete(single_key_range(self.layout.side_record_key(name))),
            ]);
            self.send_with_fallback(caller, &both, fallback).await?;
            return Ok(true);
        }

        // As in Consul, a put of an equal value must make no revision. So the comparisons test for "equal value and no
        // lease", and the put is in the `failure` branch. If they hold, the key may still have flags that the put must
        // reset. Only a read can tell, so that case is left to the full transaction.
        let fallback = put(key.clone(), operation.value.clone());
        let unless_equal = TxnRequest {
            compare: vec![
                compare_equal(key.clone(), Value(operation.value.clone())),
                compare_equal(key, Lease(0)),
            ],
            success: Vec::new(),
            failure: vec![fallback.clone()],
        };
        let was_equal = self.send_with_fallback(caller, &unless_equal, fallback).await? == Some(true);
        Ok(!was_equal)
    }

    /// Sends the transaction `full`, and returns whether its comparisons held.
    ///
    /// `full` may need more than the permission to write the key: a comparison reads the key, and the side record is
    /// another key. If the store denies it, the single write `fallback` is sent instead, and the result is `None`.
    async fn send_with_fallback(
        &self,
        caller: &dyn Caller,
        full: &TxnRequest,
        fallback: RequestOp,
    ) -> Result<Option<bool>, ApiError> {
        let (response, is_full) = match calls::write(caller, full).await {
            Err(error) if error.status == StatusCode::FORBIDDEN => {
                (calls::write(caller, &unconditional_txn([fallback])).await?, false)
            }
            response => (response?, true),
        };
        self.watcher
            .record_own_write(StoreRevision::from(response.header).revision);
        Ok(is_full.then_some(response.succeeded))
    }

    pub(super) async fn handle_txn(&self, request: &Request) -> Result<Response, ApiError> {
        request.check_method_and_parameters(Method::PUT, &[])?;
        let operations = Operation::parse_transaction(&request.body)?;
        let outcome = self.transact(request, &operations).await?;

        let mut json = String::from(r#"{"Results":"#);
        match &outcome {
            Ok(results) => {
                render_array(results, &mut json, |entry, json| {
                    json.push_str(r#"{"KV":"#);
                    entry.render(json);
                    json.push('}');
                });
                json.push_str(r#","Errors":null"#);
            }
            Err(failures) => {
                json.push_str(r#"null,"Errors":"#);
                render_array(failures, &mut json, |(position, failure), json| {
                    let text = failure.describe(&operations[*position]);
                    let _ = write!(json, r#"{{"OpIndex":{position},"What":"#);
                    render_string(text.as_bytes(), json);
                    json.push('}');
                });
            }
        }

        let has_writes = operations.iter().any(|operation| operation.verb.is_write());
        if has_writes {
            json.push('}');
        } else {
            json.push_str(r#","Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":""}"#);
        }
        let status = if outcome.is_ok() {
            StatusCode::OK
        } else {
            StatusCode::CONFLICT
        };
        Ok(Response::bytes(JSON, json.into_bytes().into_boxed_slice()).with_status(status))
    }
}
