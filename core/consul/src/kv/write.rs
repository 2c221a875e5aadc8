//! Answers the writes of Consul's key-value API: `PUT` and `DELETE kv/…`, and `PUT txn`.
//!
//! A plain put or deletion is sent straight to the store. Everything else has to read first, which `transaction.rs`
//! does.

use std::fmt::Write;

use cfgstore_discovery::Caller;
use cfgstore_proto::etcdserverpb::compare::TargetUnion::{Lease, Value};
use cfgstore_proto::etcdserverpb::{RequestOp, TxnRequest};
use hyper::{Method, StatusCode};

use super::Kv;
use super::calls::{self, delete, equals, put, unconditional};
use super::entry::{render_all, render_text};
use super::layout::single;
use super::operation::{Operation, Verb};
use super::snapshot::Position;
use crate::request::Request;
use crate::response::{JSON, Refusal, Response};

impl Kv {
    pub(super) async fn write(&self, request: &Request, operation: Operation) -> Result<Response, Refusal> {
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
                Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, text))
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
    ) -> Result<bool, Refusal> {
        if !matches!((operation.verb, operation.flags), (Verb::Set | Verb::Delete, 0)) {
            return Ok(false);
        }
        self.layout.check_writable(&operation.name)?;
        let name = operation.name.as_bytes();
        let key = self.layout.key(name);
        if operation.verb == Verb::Delete {
            // The key's side record, which holds its flags and holder, is deleted with it.
            let bare = delete(single(key));
            let both = unconditional([bare.clone(), delete(single(self.layout.side(name)))]);
            self.send(caller, &both, bare).await?;
            return Ok(true);
        }

        // As in Consul, a put of an equal value must make no revision. So the comparisons test for "equal value and no
        // lease", and the put is in the `failure` branch. If they hold, the key may still have flags that the put must
        // reset. Only a read can tell, so that case is left to the full transaction.
        let bare = put(key.clone(), operation.value.clone());
        let unless_equal = TxnRequest {
            compare: vec![
                equals(key.clone(), Value(operation.value.clone())),
                equals(key, Lease(0)),
            ],
            success: Vec::new(),
            failure: vec![bare.clone()],
        };
        let was_equal = self.send(caller, &unless_equal, bare).await? == Some(true);
        Ok(!was_equal)
    }

    /// Sends the transaction `full`, and returns whether its comparisons held.
    ///
    /// `full` may need more than the permission to write the key: a comparison reads the key, and the side record is
    /// another key. If the store denies it, the single write `bare` is sent instead, and the result is `None`.
    async fn send(
        &self,
        caller: &dyn Caller,
        full: &TxnRequest,
        bare: RequestOp,
    ) -> Result<Option<bool>, Refusal> {
        let (response, is_full) = match calls::write(caller, full).await {
            Err(refusal) if refusal.status == StatusCode::FORBIDDEN => {
                (calls::write(caller, &unconditional([bare])).await?, false)
            }
            response => (response?, true),
        };
        self.follower.note_write(Position::from(response.header).revision);
        Ok(is_full.then_some(response.succeeded))
    }

    pub(super) async fn txn(&self, request: &Request) -> Result<Response, Refusal> {
        request.expect(Method::PUT, &[])?;
        let operations = Operation::of_transaction(&request.body)?;
        let outcome = self.transact(request, &operations).await?;

        let mut json = String::from(r#"{"Results":"#);
        match &outcome {
            Ok(results) => {
                render_all(results, &mut json, |entry, json| {
                    json.push_str(r#"{"KV":"#);
                    entry.render(json);
                    json.push('}');
                });
                json.push_str(r#","Errors":null"#);
            }
            Err(failures) => {
                json.push_str(r#"null,"Errors":"#);
                render_all(failures, &mut json, |(position, failure), json| {
                    let text = failure.describe(&operations[*position]);
                    let _ = write!(json, r#"{{"OpIndex":{position},"What":"#);
                    render_text(text.as_bytes(), json);
                    json.push('}');
                });
            }
        }

        let writes = operations.iter().any(|operation| operation.verb.writes());
        if writes {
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
