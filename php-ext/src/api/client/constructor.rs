//! `new Cfgstore\Client()`. It only looks up a scope, and opens no file or connection.

use cfgstore_client::paths::Layers;
use cfgstore_client::paths::prefix::check_client_prefix;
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
        .arg(Arg::new("layers", DataType::Array).allow_null())
        .arg(Arg::new("merge", DataType::Bool).default("false"))
}

extern "C" fn construct(frame: &mut ExecuteData, _: &mut Zval) {
    // SAFETY: this is a method of `Client`.
    let client: &Client = unsafe { class::native(frame.This.value.obj) };
    let registry = &globals().registry;
    // A request finds little in the processor's caches, so its usual calls touch as little as possible.
    let known = match arguments::of_frame(frame) {
        [] => registry.default.borrow().clone(),
        [prefix] => (registry.last_prefixed.borrow().clone()).filter(|scope| {
            zval::as_string(prefix).is_some_and(|prefix| zval::bytes(prefix).iter().eq(scope.prefix()))
        }),
        _ => None,
    };
    if let Some(scope) = known {
        client.scope.replace(Some(scope));
        client.timeout.set(None);
    } else {
        construct_from_arguments(client, frame);
    }
}

#[inline(never)]
fn construct_from_arguments(client: &Client, frame: &mut ExecuteData) {
    let Some(arguments) = arguments::counted(frame, 0, 13) else {
        return;
    };
    for (index, argument) in arguments.iter_mut().enumerate() {
        let mask = match index {
            1 => Type::STRING | Type::ARRAY | Type::NULL,
            2 => Type::FLOAT | Type::NULL,
            11 => Type::ARRAY | Type::NULL,
            12 => Type::BOOL,
            _ => Type::STRING | Type::NULL,
        };
        if arguments::coerce(argument, mask).is_none() {
            return;
        }
    }
    boundary(|| configure(client, arguments));
}

fn configure(client: &Client, arguments: &[Zval]) -> Result {
    let text = |index| arguments.get(index).and_then(zval::as_string).map(zval::bytes);
    let (endpoints, keyring) = (text(1), text(3));
    let merge = arguments.get(12).and_then(Zval::bool).unwrap_or(false);
    let layers = match (text(0), arguments.get(11).and_then(zval::as_array)) {
        (None, None) => None,
        (Some(prefix), None) => {
            check_client_prefix(prefix).map_err(cfgstore_client::Error::from)?;
            Some(Layers::single(prefix.to_vec()))
        }
        (None, Some(list)) => {
            let prefixes = strings(list, "#12 ($layers)")?.into_iter().map(<[u8]>::to_vec);
            Some(Layers::new(prefixes.collect(), merge).map_err(cfgstore_client::Error::from)?)
        }
        _ => {
            return Err(invalid(
                "a client has a prefix or layers; put the prefix into each layer",
            ));
        }
    };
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
        Some(list) => {
            let endpoints = strings(list, "#2 ($endpoints)")?.join(&b',');
            registry.open(
                layers,
                Some(&endpoints),
                keyring,
                security::of_arguments(identity)?,
            )?
        }
        None if endpoints.or(keyring).is_none() && identity == [None; 7] => match layers {
            Some(layers) => registry.scope(&registry.scope_of_default_store()?.store, layers),
            None => registry.default_scope()?,
        },
        None => registry.open(layers, endpoints, keyring, security::of_arguments(identity)?)?,
    };
    if arguments.len() == 1 {
        registry.last_prefixed.replace(Some(scope.clone()));
    }
    client.scope.replace(Some(scope));
    client.timeout.set(timeout);
    Ok(())
}

fn strings<'a>(list: &'a ZendHashTable, argument: &str) -> Result<Vec<&'a [u8]>> {
    let strings = zval::entries(list).map(|(_, item)| {
        zval::as_string(item).map(zval::bytes).ok_or_else(|| {
            let message = format!(
                "Cfgstore\\Client::__construct(): Argument {argument} must contain strings only, {} given",
                zval::type_name(item)
            );
            Failure::of_class("TypeError", message)
        })
    });
    strings.collect()
}
