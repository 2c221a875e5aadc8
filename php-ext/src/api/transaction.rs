//! `Cfgstore\Transaction`, which collects conditions and writes and sends them in one request.

use std::cell::RefCell;

use bytes::Bytes;
use cfgstore_client::{ErrorKind, Txn, checked_comment, checked_ttl};
use cfgstore_local::Writes;
use ext_php_rs::types::Zval;
use ext_php_rs::{php_class, php_impl};

use super::lock::Lock;
use super::session::Session;
use crate::engine::arguments::{Instance, Nullable, Required, Text};
use crate::engine::convert::{Return, This, method};
use crate::engine::json;
use crate::failure::{Failure, Result, invalid};

#[php_class]
#[php(name = "Cfgstore\\Transaction")]
#[derive(Default)]
pub struct Transaction {
    /// `None` after `commit()` or `propose()`.
    open: RefCell<Option<(Session, Txn)>>,
}

fn already_committed() -> Failure {
    invalid("the transaction is already committed; begin a new one")
}

impl Transaction {
    pub fn new(session: Session) -> Transaction {
        Transaction {
            open: RefCell::new(Some((session, Txn::default()))),
        }
    }

    fn add(&self, step: impl FnOnce(Txn) -> Txn) -> Result<This> {
        let (session, txn) = self.open.take().ok_or_else(already_committed)?;
        self.open.replace(Some((session, step(txn))));
        Ok(This)
    }

    fn add_for_name(&self, name: Text, step: impl FnOnce(Txn, &[u8]) -> Txn) -> Result<This> {
        match &*self.open.borrow() {
            Some((session, _)) => session.scope.full_key(name.0)?,
            None => return Err(already_committed()),
        };
        self.add(|txn| step(txn, name.0))
    }
}

#[php_impl]
impl Transaction {
    fn if_revision(&self, key: Text, revision: Required<i64>) -> Return<This> {
        method(|| match revision.0 {
            revision @ 1.. => self.add_for_name(key, |txn, key| txn.if_revision(key, revision)),
            revision => Err(invalid(format!(
                "revision {revision} is invalid; revisions begin at 1 (use ifAbsent() for a missing key)"
            ))),
        })
    }

    fn if_exists(&self, key: Text) -> Return<This> {
        method(|| self.add_for_name(key, |txn, name| txn.if_exists(name)))
    }

    fn if_absent(&self, key: Text) -> Return<This> {
        method(|| self.add_for_name(key, |txn, name| txn.if_absent(name)))
    }

    fn if_held(&self, lock: Instance<Lock>) -> Return<This> {
        method(|| {
            let (key, token) = lock.0.key_and_token()?;
            self.add(|txn| txn.if_held(key, token))
        })
    }

    fn put(&self, key: Text, value: &Zval, ttl: Nullable<f64>) -> Return<This> {
        method(|| {
            let json = json::encode(value)?;
            let ttl = ttl.0.map(checked_ttl).transpose()?;
            self.add_for_name(key, |txn, name| txn.put_expiring(name, json, ttl))
        })
    }

    fn put_bytes(&self, key: Text, bytes: Text, ttl: Nullable<f64>) -> Return<This> {
        method(|| {
            let bytes = Bytes::copy_from_slice(bytes.0);
            let ttl = ttl.0.map(checked_ttl).transpose()?;
            self.add_for_name(key, |txn, name| txn.put_bytes(name, bytes, ttl))
        })
    }

    fn delete(&self, key: Text) -> Return<This> {
        method(|| self.add_for_name(key, |txn, name| txn.delete(name)))
    }

    fn comment(&self, text: Text) -> Return<This> {
        method(|| {
            let text = checked_comment(text.0)?;
            self.add(|txn| txn.comment(text))
        })
    }

    fn commit(&self) -> Return<i64> {
        method(|| {
            // A transaction is never sent twice, even if the request fails.
            let (session, txn) = self.open.take().ok_or_else(already_committed)?;
            Ok(session.commit(txn)?.revision)
        })
    }

    fn propose(&self, description: Text) -> Return<i64> {
        method(|| {
            let description =
                str::from_utf8(description.0).map_err(|_| invalid("the description is not UTF-8"))?;
            let (session, txn) = self.open.take().ok_or_else(already_committed)?;
            let proposed = session.run(async |client| {
                let txn = client.resolve_names(&session.scope.layers, &txn).await?;
                client.propose(&txn, description).await
            });
            // As after a commit, a retry must read the value that won.
            if matches!(&proposed, Err(Failure::Store(error)) if error.kind == ErrorKind::Conflict) {
                session.catch_up()?;
            }
            Ok(proposed?.id)
        })
    }
}
