//! The last step of a read, which replaces a variable's wrapper with its value, and refuses what is still encrypted.
//!
//! The value of such a variable is made anew for each read, in the memory of the request. So no cache holds a secret
//! after its permission has been withdrawn.

use std::rc::Rc;

use bytes::Bytes;
use cfgstore_client::paths::sealed;
use cfgstore_client::seal::is_managed;
use cfgstore_local::variable::{Variable, check_opened};
use ext_php_rs::types::Zval;

use super::Reader;
use super::cache::DecodedValue;
use super::reader::ViewContent;
use super::scope::denied;
use super::value::Value;
use crate::engine::zval;
use crate::failure::Result;

/// What a decoded value is to a read.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    Ordinary,
    /// A variable without a wrapper. The host may still override it.
    PlainVariable,
    /// A variable's wrapper, which has no fields.
    WrappedVariable,
    /// Any other value that is still encrypted.
    Sealed,
}

impl Form {
    /// `key` is the whole key in the first layer that has the value.
    pub fn of(key: &[u8], value: &Zval) -> Form {
        let envelope = envelope_of(value);
        let is_template = matches!(first_member(value), Some((b"$template", _)));
        match Variable::of_key(key) {
            Some(_) if is_template || envelope.as_deref().is_some_and(is_managed) => Form::WrappedVariable,
            _ if envelope.is_some() => Form::Sealed,
            Some(_) => Form::PlainVariable,
            None => Form::Ordinary,
        }
    }
}

fn first_member(value: &Zval) -> Option<(&[u8], &Zval)> {
    let (name, member) = zval::entries(zval::as_array(value)?).next()?;
    Some((name?, member))
}

/// Returns the envelope with which a decoded value begins.
fn envelope_of(value: &Zval) -> Option<Vec<u8>> {
    let (_, member) = first_member(value).filter(|(name, _)| *name == sealed::MEMBER.as_bytes())?;
    let text = zval::bytes(zval::as_string(member)?);
    sealed::has_version(text).then(|| [br#"{"$sealed":""#, text, br#""}"#].concat())
}

/// Fails if the value of a key is still encrypted.
pub(super) fn check_not_sealed(key: &[u8], value: &Zval) -> Result {
    Ok(envelope_of(value).map_or(Ok(()), |envelope| check_opened(key, &envelope))?)
}

impl Reader {
    /// Returns whether a read must pass a key's value through [`Reader::unwrap`].
    pub(super) fn is_withheld(&self, decoded: &DecodedValue) -> bool {
        let store = &self.scope.store;
        match decoded.form {
            Form::Ordinary => false,
            _ if store.keeps_wrappers || self.scope.has_flags => false,
            Form::PlainVariable => store.may_have_overrides(),
            Form::WrappedVariable | Form::Sealed => true,
        }
    }

    /// Returns what a program gets for the whole value of a key.
    pub(super) fn unwrap(&self, key: &[u8], decoded: Rc<DecodedValue>) -> Result<Rc<DecodedValue>> {
        if !self.is_withheld(&decoded) {
            return Ok(decoded);
        }
        if decoded.form != Form::Sealed
            && let Some(variable) = Variable::of_key(decoded.first_key())
            && let Some(json) = self.value_of_variable(&variable, decoded.form)?
        {
            let outlives_request = false;
            let value = Value::decode(&json, outlives_request, None)?;
            return Ok(Rc::new(decoded.with_value(value)));
        }
        check_not_sealed(key, &decoded.value.zval)?;
        Ok(decoded)
    }

    /// Returns `None` if the stored value is the result.
    fn value_of_variable(&self, variable: &Variable, form: Form) -> Result<Option<Bytes>> {
        let store = &self.scope.store;
        let ViewContent { snapshot, choice } = self.content()?;
        let overrides = store.source().overrides(&variable.environment)?;
        if form == Form::PlainVariable && overrides.is_empty() {
            return Ok(None);
        }
        let keyring = || Ok(store.source().environment_keyring(&variable.environment)?);
        variable.value(&overrides, keyring, |key| {
            let mut unused_stamp = 0;
            let entry = self.look_up(&snapshot, choice.as_deref(), b"", key, &mut unused_stamp)?;
            let entry = entry.ok_or_else(|| denied(&[], "key", key))?;
            Ok(entry.map(|entry| Bytes::copy_from_slice(entry.value)))
        })
    }
}
