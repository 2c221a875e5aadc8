//! `Cfgstore\Services`, which registers the instances of this host and looks up those of all hosts.

#![expect(
    non_snake_case,
    reason = "PHP's named arguments use the names of the Rust parameters"
)]

mod lookup;
mod watch;

use std::cell::RefCell;

use cfgstore_client::services::{Query, Registration, ServiceChange};
use cfgstore_client::{Client, Result as ClientResult};
use cfgstore_local::services::{check_query, health, to_json};
use ext_php_rs::args::Arg;
use ext_php_rs::builders::{ClassBuilder, FunctionBuilder};
use ext_php_rs::convert::FromZvalMut;
use ext_php_rs::flags::{DataType, MethodFlags};
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;
use ext_php_rs::{php_class, php_impl};
use serde_json::{Value, json};

use self::watch::ServiceWatch;
use super::session::Session;
use crate::engine::arguments::{self, Array, EMPTY, EMPTY_LIST, List, Nullable, Optional, Text};
use crate::engine::class::{self, Class, Object, private_constructor};
use crate::engine::convert::{Return, Type, method};
use crate::engine::json::{self, Stored};
use crate::engine::zval;
use crate::failure::{Failure, Result, boundary, invalid};

/// A list of instances, from its JSON text.
type InstanceList = Stored<{ Type::ARRAY }>;

const PASSING: &[u8] = b"passing";

#[php_class]
#[php(name = "Cfgstore\\Services", modifier = add_raw_methods)]
#[derive(Default)]
pub struct Services {
    /// `None` if a client did not create the object.
    session: Option<Session>,
    /// Why the last change through this object has not reached the store.
    pending: RefCell<Option<String>>,
}

pub fn raw_methods() -> impl Iterator<Item = FunctionBuilder<'static>> {
    let maintain = FunctionBuilder::new("maintain", maintain)
        .arg(Arg::new("id", DataType::String))
        .arg(Arg::new("reason", DataType::String).allow_null())
        .not_required()
        .returns(DataType::Void, false, false);
    lookup::signatures().into_iter().chain([maintain])
}

fn add_raw_methods(builder: ClassBuilder) -> ClassBuilder {
    raw_methods().fold(private_constructor(builder), |builder, method| {
        builder.method(method, MethodFlags::Public)
    })
}

#[inline(always)]
fn this<'a>(frame: &ExecuteData) -> &'a Services {
    // SAFETY: only methods of this class call this function, and their frame holds the object.
    unsafe { class::native(frame.This.value.obj) }
}

/// The raw handler of `maintain()`. ext-php-rs would make the nullable reason optional, and a call without it would then
/// end the maintenance.
extern "C" fn maintain(frame: &mut ExecuteData, _result: &mut Zval) {
    let services = this(frame);
    if let Some([id, reason]) = arguments::counted(frame, 2, 2)
        && let Some(id) = Text::from_zval_mut(id)
        && let Some(Nullable(reason)) = Nullable::<&[u8]>::from_zval_mut(reason)
    {
        boundary(|| {
            let id = text("id", id.0)?;
            let reason = reason.map(String::from_utf8_lossy);
            services
                .change(async |client| client.maintain_service(id, reason.as_deref()).await)
                .map(drop)
        });
    }
}

pub fn register() -> ext_php_rs::error::Result<()> {
    Class::register_native::<ServiceWatch>(|_| ())?;
    Class::register_native::<Services>(|_| ()).map(drop)
}

fn text<'a>(parameter: &str, bytes: &'a [u8]) -> Result<&'a str> {
    str::from_utf8(bytes).map_err(|_| invalid(format!("${parameter} is not UTF-8")))
}

fn tag_list(tags: &List) -> Result<Vec<String>> {
    let read = |tag| match zval::as_string(tag) {
        Some(tag) => text("tags", zval::bytes(tag)).map(str::to_owned),
        None => Err(invalid(format!(
            "$tags has a value of type {}; expected strings",
            zval::type_name(tag)
        ))),
    };
    tags.values().map(read).collect()
}

fn query(name: &[u8], tags: &List, all: bool) -> Result<Query> {
    let query = Query {
        name: text("name", name)?.to_owned(),
        tags: tag_list(tags)?,
        all,
        ..Query::default()
    };
    check_query(&query)?;
    Ok(query)
}

impl Services {
    pub fn new(session: Session) -> Services {
        Services {
            session: Some(session),
            pending: RefCell::default(),
        }
    }

    fn session(&self) -> Result<&Session> {
        let message = r"The Cfgstore\Services was not created by Cfgstore\Client::services()";
        self.session
            .as_ref()
            .ok_or_else(|| Failure::of_class("Error", message))
    }

    /// Makes a call that changes an instance of this host, and returns the instance's id. The agent answers once its
    /// mirror shows the change, so later reads only have to leave the revision at which they are fixed.
    fn change(&self, call: impl AsyncFnOnce(Client) -> ClientResult<ServiceChange>) -> Result<String> {
        let session = self.session()?;
        let ServiceChange { id, pending } = session.ask_agent(call)?;
        session.scope.store.release_view();
        self.pending
            .replace(Some(pending).filter(|reason| !reason.is_empty()));
        Ok(id)
    }
}

#[php_impl]
impl Services {
    #[php(defaults(port = 0, tags = EMPTY_LIST, id = EMPTY, address = EMPTY))]
    #[expect(clippy::too_many_arguments, reason = "PHP passes them by name")]
    fn register(
        &self,
        name: Text,
        port: Optional<i64>,
        tags: Optional<List>,
        check: Nullable<Array>,
        id: Optional<&[u8]>,
        address: Optional<&[u8]>,
        meta: Nullable<Array>,
        weights: Nullable<Array>,
    ) -> Return<String> {
        method(|| {
            let mut fields = json!({
                "name": text("name", name.0)?,
                "port": port.0,
                "tags": tag_list(&tags.0)?,
                "id": text("id", id.0)?,
                "address": text("address", address.0)?,
            });
            for (field, array) in [("check", check.0), ("meta", meta.0), ("weights", weights.0)] {
                let Some(Array(array)) = array else { continue };
                let value: Value = serde_json::from_slice(&json::encode(array)?)
                    .map_err(|error| invalid(format!("${field} is not valid: {error}")))?;
                // PHP cannot tell an empty map from an empty list.
                if value != json!([]) {
                    fields[field] = value;
                }
            }
            let registration = Registration::from_value(fields)?;
            self.change(async |client| client.register_service(&registration).await)
        })
    }

    fn deregister(&self, id: Text) -> Return {
        method(|| {
            let id = text("id", id.0)?;
            self.change(async |client| client.deregister_service(id).await)
                .map(drop)
        })
    }

    #[php(defaults(status = PASSING, note = EMPTY, checkId = EMPTY))]
    fn heartbeat(
        &self,
        id: Text,
        status: Optional<&[u8]>,
        note: Optional<&[u8]>,
        checkId: Optional<&[u8]>,
    ) -> Return {
        method(|| {
            let id = text("id", id.0)?;
            let check = text("checkId", checkId.0)?;
            let status = health(text("status", status.0)?)?;
            // A note is often the output of something else, and must not make a heartbeat fail.
            let note = String::from_utf8_lossy(note.0);
            self.change(async |client| client.service_heartbeat(id, check, status, &note).await)
                .map(drop)
        })
    }

    fn pending(&self) -> Return<Option<String>> {
        method(|| Ok(self.pending.borrow().clone()))
    }

    fn local(&self) -> Return<InstanceList> {
        method(|| {
            let local = self
                .session()?
                .ask_agent(async |client| client.local_services().await)?;
            Ok(Stored::Bytes(to_json(&local.instances).into()))
        })
    }

    #[php(defaults(tags = EMPTY_LIST, all = false))]
    fn watch(
        &self,
        name: Text,
        tags: Optional<List>,
        all: Optional<bool>,
        timeout: Nullable<f64>,
    ) -> Return<Object<ServiceWatch>> {
        method(|| {
            let query = query(name.0, &tags.0, all.0)?;
            Object::new(ServiceWatch::open(self.session()?.clone(), query, timeout.0)?)
        })
    }
}
