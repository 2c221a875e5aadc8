//! The PHP methods `Services::find()`, which lists the instances of a service, and `pick()`, which chooses one.
//!
//! They are called as often as `get()`, so they are *raw handlers*, which take their arguments straight from PHP's call
//! frame. They convert no argument if the result is cached. One implementation serves both: `IS_PICK` is true for
//! `pick()`.

use std::rc::Rc;

use cfgstore_client::services::Query;
use cfgstore_local::services::InstanceListing;
use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::{build_query, this_services, utf8_argument};
use crate::api::session::Session;
use crate::engine::arguments::{self, EMPTY, EMPTY_LIST, List, Parameter};
use crate::engine::zval;
use crate::failure::{Result, boundary};
use crate::read::{Instances, Store};

pub fn signatures() -> [FunctionBuilder<'static>; 2] {
    let flag = |name| Arg::new(name, DataType::Bool).default("false");
    let with_name_and_tags = |builder: FunctionBuilder<'static>| {
        builder
            .arg(Arg::new("name", DataType::String))
            .not_required()
            .arg(Arg::new("tags", DataType::Array).default("[]"))
    };
    let with_datacenter = |builder: FunctionBuilder<'static>| {
        builder
            .arg(Arg::new("datacenter", DataType::String).default("''"))
            .arg(flag("fallback"))
    };

    let find = with_name_and_tags(FunctionBuilder::new("find", look_up::<false>)).arg(flag("all"));
    let pick = with_name_and_tags(FunctionBuilder::new("pick", look_up::<true>));
    [
        with_datacenter(find).returns(DataType::Array, false, false),
        with_datacenter(pick).returns(DataType::Array, false, true),
    ]
}

/// Sets `result` to the list, or to one instance of it. If there is none to pick, it stays null, as the engine has set
/// it.
#[inline(always)]
fn set_result<const IS_PICK: bool>(store: &Store, instances: &Instances, result: &mut Zval) {
    store.stats.count_read(!instances.is_empty());
    if !IS_PICK {
        zval::copy(result, instances.list());
    } else if let Some(instance) = instances.pick(store) {
        zval::copy(result, instance);
    }
}

/// The fast path, for a call with only a name and perhaps tags, whose result is cached.
extern "C" fn look_up<const IS_PICK: bool>(frame: &mut ExecuteData, result: &mut Zval) {
    let all = false;
    if let Some(session) = &this_services(frame).session
        && let Some((name, tags)) = match arguments::of_frame(frame) {
            [name] => Some((name, None)),
            [name, tags] => zval::as_array(tags).map(|tags| (name, Some(tags))),
            _ => None,
        }
        && let Some(name) = zval::as_hashed_string(name)
        // SAFETY: nothing that could start a look-up runs before the result is set.
        && let Some(instances) = unsafe { session.scope.store.cached_instances(zval::bytes(name), name.h, tags, all) }
    {
        return set_result::<IS_PICK>(&session.scope.store, instances, result);
    }
    look_up_slow_path::<IS_PICK>(frame, result);
}

/// The arguments of `find()` or `pick()`.
struct LookupArguments<'a> {
    name: &'a [u8],
    tags: List<'a>,
    all: bool,
    datacenter: &'a [u8],
    fallback: bool,
}

impl LookupArguments<'_> {
    /// Converts the arguments, or throws and returns `None`. Only `find()` has the parameter `all`.
    fn parse(frame: &mut ExecuteData, has_all: bool) -> Option<LookupArguments<'_>> {
        let given = &mut arguments::counted(frame, 1, 4 + u32::from(has_all))?.iter_mut();
        Some(LookupArguments {
            name: next_argument(given, EMPTY)?,
            tags: next_argument(given, EMPTY_LIST)?,
            // `pick()` has no such parameter, so no argument is consumed for it.
            all: has_all && next_argument(given, false)?,
            datacenter: next_argument(given, EMPTY)?,
            fallback: next_argument(given, false)?,
        })
    }
}

/// Converts the next argument, or throws a `TypeError` and returns `None`.
fn next_argument<'a, T: Parameter<'a>>(
    given: &mut impl Iterator<Item = &'a mut Zval>,
    default: T,
) -> Option<T> {
    match given.next() {
        Some(argument) => T::extract(arguments::coerce(argument, T::MASK)?),
        None => Some(default),
    }
}

/// The general path, which converts the arguments, and looks the service up unless the cache has it.
#[inline(never)]
extern "C" fn look_up_slow_path<const IS_PICK: bool>(frame: &mut ExecuteData, result: &mut Zval) {
    let services = this_services(frame);
    let Some(LookupArguments {
        name,
        tags,
        all,
        datacenter,
        fallback,
    }) = LookupArguments::parse(frame, !IS_PICK)
    else {
        return;
    };

    // The cache has only this data centre. An empty result does not suffice if the caller wants a fallback to others.
    if let Some(session) = &services.session
        && datacenter.is_empty()
        // SAFETY: as in `look_up`.
        && let Some(instances) = unsafe { session.scope.store.cached_instances(name, zval::hash(name), tags.0, all) }
        && !(fallback && instances.is_empty())
    {
        return set_result::<IS_PICK>(&session.scope.store, instances, result);
    }

    boundary(|| {
        let session = services.session()?;
        let datacenter = utf8_argument("datacenter", datacenter)?;
        let instances = find_instances(session, build_query(name, &tags, all)?, datacenter, fallback)?;
        set_result::<IS_PICK>(&session.scope.store, &instances, result);
        Ok(())
    });
}

/// Looks a service up in the host's copy of the store, and asks the agent only for another data centre.
fn find_instances(
    session: &Session,
    query: Query,
    datacenter: &str,
    fallback: bool,
) -> Result<Rc<Instances>> {
    if datacenter.is_empty() {
        let own = session.scope.store.instances(&query)?;
        if !fallback || !own.is_empty() {
            return Ok(own);
        }
    }
    let query = Query {
        datacenter: datacenter.to_owned(),
        fallback,
        ..query
    };
    let found = session.ask_agent(async |client| client.find_service_by_agent(&query).await)?;
    let outlives_request = false;
    Instances::decode(InstanceListing::new(found), outlives_request).map(Rc::new)
}
