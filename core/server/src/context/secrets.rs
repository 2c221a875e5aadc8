//! The keys that encrypt the secrets of environments.

use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::{Keyring, managed_id};
use cfgstore_store::{Caller, Command, Compare, CompareTarget, Publication, Put, State, Txn, TxnOp};
use tonic::Status;

use super::Context;

/// The master key of a single member, and the data keys that it opens.
pub(crate) struct Secrets(pub std::path::PathBuf);

fn record_key(environment: &Name) -> String {
    format!("/_cfgstore/env/keys/{environment}")
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Returns whether a caller may see an environment's secrets.
pub(crate) fn may_reveal(state: &State, caller: &Caller, _: &Name) -> bool {
    state.auth().access(caller).is_ok_and(|it| it.is_root())
}

impl Secrets {
    fn master(&self) -> Result<Keyring, Status> {
        Keyring::parse(&std::fs::read(&self.0)?, "master key").map_err(failed)
    }

    /// Returns the data keys of an environment.
    pub fn keyring(&self, state: &State, environment: &Name) -> Result<Arc<Keyring>, Status> {
        let key = record_key(environment);
        let record = state.get(key.as_bytes()).ok_or_else(|| failed("no data key"))?;
        let json = self
            .master()?
            .open(key.as_bytes(), record.value())
            .map_err(failed)?;
        Keyring::parse(&json, &key).map(Arc::new).map_err(failed)
    }
}

impl Context {
    /// Creates the first data key of an environment, unless it has one.
    pub(crate) async fn ensure_data_key(&self, environment: &Name) -> Result<(), Status> {
        let generate = || Keyring::generate(&managed_id(rand::random()), Vec::new()).map_err(failed);
        if !self.secrets.0.exists() {
            std::fs::write(&self.secrets.0, generate()?.to_json())?;
        }
        let key = record_key(environment);
        let sealed = self
            .secrets
            .master()?
            .seal(key.as_bytes(), generate()?.to_json().as_bytes());
        let txn = Txn {
            compare: vec![Compare::equal(key.clone().into(), CompareTarget::Mod(0))],
            success: vec![TxnOp::Put(Put::new(key.into(), sealed.map_err(failed)?.into()))],
            failure: Vec::new(),
        };
        self.propose(
            Caller::internal(),
            Command::Publish(Publication::of_environments(txn)),
        )
        .await
        .map(drop)
    }
}
