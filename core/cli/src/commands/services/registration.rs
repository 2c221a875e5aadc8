//! Turns the arguments of `cfgctl service register` into the registration of an instance. They are either a name with
//! options, or a whole registration: a literal JSON object, `@FILE` or `-`.

use std::os::unix::ffi::OsStrExt;

use cfgstore_client::cause;
use cfgstore_client::services::{Check, Registration, Weights};

use crate::arguments::{Fields, Register};
use crate::failure::Failure;
use crate::input::Input;

/// Returns the registration. It is checked here, so that a wrong one starts no agent.
pub fn parse(Register { name, fields }: Register) -> Result<Registration, Failure> {
    let registration = match name.as_bytes() {
        b"-" | [b'@' | b'{', ..] if fields != Fields::default() => {
            return Err(Failure::invalid(
                "give either a whole registration, or a name with options such as --port".to_owned(),
            ));
        }
        b"-" | [b'@' | b'{', ..] => {
            Registration::parse(Input::from_argument(&name)?.parse_to_json()?.as_bytes())?
        }
        file if [".json", ".yaml", ".yml", ".toml"]
            .iter()
            .any(|end| file.ends_with(end.as_bytes())) =>
        {
            return Err(Failure::invalid(
                cause!("this name looks like a file")
                    .hint("put @ before it to register what the file defines"),
            ));
        }
        _ => from_options(Input::from_argument(&name)?.text()?, fields),
    };
    Ok(registration.completed()?)
}

/// Builds a registration from options. It has one health check if any option describes one, and otherwise none.
fn from_options(name: String, fields: Fields) -> Registration {
    let check = Check {
        ttl: fields.ttl,
        http: fields.http,
        tcp: fields.tcp,
        interval: fields.interval,
        timeout: fields.check_timeout,
        status: fields.status,
        remove_after: fields.remove_after,
        ..Check::default()
    };
    let default_weights = Weights::default();
    Registration {
        name,
        id: fields.id.unwrap_or_default(),
        address: fields.address.unwrap_or_default(),
        port: fields.port.unwrap_or_default(),
        tags: fields.tags,
        meta: fields.meta.into_iter().collect(),
        weights: Weights {
            passing: fields.weight.unwrap_or(default_weights.passing),
            warning: fields.warning_weight.unwrap_or(default_weights.warning),
        },
        checks: Vec::from_iter((check != Check::default()).then_some(check)),
    }
}
