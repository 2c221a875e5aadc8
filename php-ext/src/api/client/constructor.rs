//! `new Cfgstore\Client()`. It only looks up a scope, and opens no file or connection.

use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendHashTable, Zval};
use ext_php_rs::zend::ExecuteData;

use super::Client;
use crate::api::session::format_float;
use crate::engine::convert::Type;
use crate::engine::{arguments, class, zval};
use crate::failure::{Failure, Result, boundary, invalid};
use crate::module::globals;
use crate::{keyring, security, settings};

pub fn signature() -> FunctionBuilder<'static> {
    FunctionBuilder::constructor(construct)
        .not_required()
        .arg(Arg::new("prefix", DataType::String).allow_null())
        .arg(Arg::new("endpoints", DataType::String).allow_null())
        .arg(Arg::new("timeout", DataType::Double).allow_null())
        .arg(Arg::new("keyring", DataType::String).allow_null())
        .arg(Arg::new("user", DataType::String).allow_null())
        .arg(Arg::new("password", DataType::String).allow_null())
        .arg(Arg::new("passwordFile", DataType::String).allow_null())
        .arg(Arg::new("caFile", DataType::String).allow_null())
        .arg(Arg::new("certFile", DataType::String).allow_null())
        .arg(Arg::new("keyFile", DataType::String).allow_null())
        .arg(Arg::new("serverName", DataType::String).allow_null())
}

extern "C" fn construct(frame: &mut ExecuteData, _: &mut Zval) {
    // SAFETY: this is a method of `Client`.
    let client: &Client = unsafe { class::native(frame.This.value.obj) };
    if arguments::of_frame(frame).is_empty()
        && let Some(scope) = globals().registry.default.borrow().clone()
    {
        client.scope.replace(Some(scope));
        client.timeout.set(None);
    } else {
        construct_from_arguments(client, frame);
    }
}

#[inline(never)]
fn construct_from_arguments(client: &Client, frame: &mut ExecuteData) {
    let Some(arguments) = arguments::counted(frame, 0, 11) else {
        return;
    };
    for (index, argument) in arguments.iter_mut().enumerate() {
        let mask = match index {
            1 => Type::STRING | Type::ARRAY,
            2 => Type::FLOAT,
            _ => Type::STRING,
        };
        if arguments::coerce(argument, mask | Type::NULL).is_none() {
            return;
        }
    }
    boundary(|| configure(client, arguments));
}

fn configure(client: &Client, arguments: &[Zval]) -> Result {
    let text = |index| arguments.get(index).and_then(zval::as_string).map(zval::bytes);
    let (prefix, endpoints, keyring) = (text(0), text(1), text(3));
    let timeout = arguments.get(2).and_then(Zval::double).map(|seconds| {
        settings::duration(seconds).map_err(|expected| {
            invalid(format!(
                "timeout is {}; expected {expected}",
                format_float(seconds)
            ))
        })
    });
    let timeout = timeout.transpose()?;
    if let Some(keyring) = keyring {
        keyring::check_allowed_in_script(keyring)?;
    }
    let identity = std::array::from_fn(|index| text(4 + index));
    let registry = &globals().registry;
    let scope = match arguments.get(1).and_then(zval::as_array) {
        Some(list) => registry.open(
            prefix,
            Some(&join_endpoints(list)?),
            keyring,
            security::of_arguments(identity)?,
        )?,
        None if endpoints.or(keyring).is_none() && identity == [None; 7] => match prefix {
            Some(prefix) => registry.scope(&registry.default_scope()?.store, prefix),
            None => registry.default_scope()?,
        },
        None => registry.open(prefix, endpoints, keyring, security::of_arguments(identity)?)?,
    };
    client.scope.replace(Some(scope));
    client.timeout.set(timeout);
    Ok(())
}

fn join_endpoints(list: &ZendHashTable) -> Result<Vec<u8>> {
    let endpoints = zval::entries(list).map(|(_, endpoint)| {
        zval::as_string(endpoint).map(zval::bytes).ok_or_else(|| {
            let message = format!(
                "Cfgstore\\Client::__construct(): Argument #2 ($endpoints) must contain strings only, {} given",
                zval::type_name(endpoint)
            );
            Failure::of_class("TypeError", message)
        })
    });
    Ok(endpoints.collect::<Result<Vec<_>>>()?.join(&b','))
}
