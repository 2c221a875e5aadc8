//! Writes keys with a time to live.
//!
//! Each such key gets a *lease* of its own, which deletes the key when it expires. The Raft log entry of the
//! transaction also grants those leases, so that the client needs no separate call for them.

use cfgstore_common::key_lease_id;
use cfgstore_host::grpc::{Call, Reply, Request};
use cfgstore_proto::cfgstore::v1::WriteExpiringRequest;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{CheckLimits, Command, LeaseGrant, Outcome, Txn, TxnOp};
use rand::RngExt;
use tonic::Status;

use super::Kv;
use crate::context::Done;
use crate::convert;
use crate::service::session;

impl Kv {
    /// The dry run of a write: checks that the caller may run the whole transaction, and then evaluates it without its
    /// `success` operations.
    pub async fn check_expiring(&self, request: Request<pb::TxnRequest>) -> Reply<pb::TxnResponse> {
        let call = request.call;
        let request = request.message;
        self.check_size(&request)?;
        let mut txn = convert::txn(request)?;
        self.authorize(self.ctx.limits(), &call, &Command::Txn(txn.clone()))
            .await?;
        txn.success.clear();
        self.ctx.linearizable().await?;
        self.read_txn(&call, txn).await
    }

    /// Runs a transaction in which each `success` operation has a time to live, or 0 for none.
    pub async fn write_expiring(&self, request: Request<WriteExpiringRequest>) -> Reply<pb::TxnResponse> {
        let call = request.call;
        let WriteExpiringRequest { txn, ttl_secs } = request.message;
        let txn = txn.unwrap_or_default();
        self.check_size(&txn)?;
        let mut txn = convert::txn(txn)?;
        cfgstore_store::check(&Command::Txn(txn.clone()), &self.ctx.limits()).map_err(errors::of_command)?;
        let grants = self.attach_leases(&mut txn, &ttl_secs)?;
        self.write_txn(&call, txn, &grants).await
    }

    /// Gives each put with a time to live the id of a new lease, and returns these leases.
    pub(super) fn attach_leases(&self, txn: &mut Txn, ttls_secs: &[i64]) -> Result<Vec<LeaseGrant>, Status> {
        let invalid = || {
            Status::invalid_argument(
                "cfgstore: give one ttl for each operation: 0, or seconds for a put without a lease",
            )
        };
        if ttls_secs.len() != txn.success.len() {
            return Err(invalid());
        }

        let state = self.ctx.member.state();
        let mut grants = Vec::<LeaseGrant>::new();
        for (op, &ttl_secs) in txn.success.iter_mut().zip(ttls_secs) {
            if ttl_secs == 0 {
                continue;
            }
            let put = match op {
                TxnOp::Put(put) if ttl_secs > 0 && put.lease == 0 => put,
                _ => return Err(invalid()),
            };

            // Draw random ids from the range for the leases of single keys, until one is free.
            let unused_id = loop {
                let id = key_lease_id(rand::rng().random());
                if state.lease(id).is_none() && grants.iter().all(|grant| grant.id != id) {
                    break id;
                }
            };
            put.lease = unused_id;
            let ttl_secs = ttl_secs.max(self.ctx.config.min_lease_ttl_secs());
            grants.push(LeaseGrant {
                id: unused_id,
                ttl_secs,
            });
        }
        Ok(grants)
    }

    /// Proposes a transaction together with the `grants` of the leases that its `success` operations use. If the
    /// transaction was refused or its comparisons failed, the unused leases are revoked in the background.
    pub(super) async fn propose_expiring(
        &self,
        limits: CheckLimits,
        call: &Call,
        txn: Txn,
        grants: &[LeaseGrant],
    ) -> Result<Done, Status> {
        // The outer error is a failure of the proposal as a whole. `done` is the result of the transaction alone, which
        // can be an error although the leases were granted.
        let (_, done) = self
            .ctx
            .propose_with_leases(limits, &call.caller, grants, Command::Txn(txn))
            .await?;
        if !matches!(&done, Ok(Done { outcome: Outcome::Txn(outcome), .. }) if outcome.succeeded) {
            for grant in grants {
                session::revoke_later(&self.ctx, &call.caller, grant.id);
            }
        }
        done
    }
}
