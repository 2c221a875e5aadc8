//! `find()` and `pick()`. They are raw handlers, like the getters, and convert no argument if the result is cached.

use std::rc::Rc;

use cfgstore_client::services::Query;
use cfgstore_local::services::Listing;
use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::{query, text, this};
use crate::api::session::Session;
use crate::engine::arguments::{self, EMPTY, EMPTY_LIST, List, Parameter};
use crate::engine::zval;
use crate::failure::{Result, boundary};
use crate::read::{Instances, Store};

pub fn signatures() -> [FunctionBuilder<'static>; 2] {
    let flag = |name| Arg::new(name, DataType::Bool).default("false");
    let first = |builder: FunctionBuilder<'static>| {
        (builder.arg(Arg::new("name", DataType::String)).not_required())
            .arg(Arg::new("tags", DataType::Array).default("[]"))
    };
    let last = |builder: FunctionBuilder<'static>| {
        (builder.arg(Arg::new("datacenter", DataType::String).default("''"))).arg(flag("fallback"))
    };
    [
        last(first(FunctionBuilder::new("find", look_up::<false>)).arg(flag("all"))).returns(
            DataType::Array,
            false,
            false,
        ),
        last(first(FunctionBuilder::new("pick", look_up::<true>))).returns(DataType::Array, false, true),
    ]
}

/// The engine has set `result` to null.
#[inline(always)]
fn answer<const PICKS: bool>(store: &Store, instances: &Instances, result: &mut Zval) {
    store.stats.count_read(!instances.is_empty());
    if !PICKS {
        zval::copy(result, instances.list());
    } else if let Some(instance) = instances.pick(store) {
        zval::copy(result, instance);
    }
}

extern "C" fn look_up<const PICKS: bool>(frame: &mut ExecuteData, result: &mut Zval) {
    if let Some(session) = &this(frame).session
        && let Some((name, tags)) = match arguments::of_frame(frame) {
            [name] => Some((name, None)),
            [name, tags] => zval::as_array(tags).map(|tags| (name, Some(tags))),
            _ => None,
        }
        && let Some(name) = zval::as_hashed_string(name)
        // SAFETY: nothing that could start a look-up runs before the result is set.
        && let Some(instances) = unsafe { session.scope.store.cached_instances(zval::bytes(name), name.h, tags, false) }
    {
        return answer::<PICKS>(&session.scope.store, instances, result);
    }
    with_all_arguments::<PICKS>(frame, result);
}

/// Converts the next argument, or throws a `TypeError` and returns `None`.
fn next<'a, T: Parameter<'a>>(given: &mut impl Iterator<Item = &'a mut Zval>, default: T) -> Option<T> {
    match given.next() {
        Some(argument) => T::extract(arguments::coerce(argument, T::MASK)?),
        None => Some(default),
    }
}

#[inline(never)]
extern "C" fn with_all_arguments<const PICKS: bool>(frame: &mut ExecuteData, result: &mut Zval) {
    type Arguments<'a> = (&'a [u8], List<'a>, bool, &'a [u8], bool);
    fn parse(frame: &mut ExecuteData, has_all: bool) -> Option<Arguments<'_>> {
        let given = &mut arguments::counted(frame, 1, 4 + u32::from(has_all))?.iter_mut();
        let (name, tags) = (next(given, EMPTY)?, next(given, EMPTY_LIST)?);
        let all = has_all && next(given, false)?;
        Some((name, tags, all, next(given, EMPTY)?, next(given, false)?))
    }
    let services = this(frame);
    let Some((name, tags, all, datacenter, fallback)) = parse(frame, !PICKS) else {
        return;
    };
    if let Some(session) = services.session.as_ref().filter(|_| datacenter.is_empty())
        // SAFETY: as in `look_up`.
        && let Some(instances) = unsafe { session.scope.store.cached_instances(name, zval::hash(name), tags.0, all) }
        && !(fallback && instances.is_empty())
    {
        return answer::<PICKS>(&session.scope.store, instances, result);
    }
    boundary(|| {
        let (session, datacenter) = (services.session()?, text("datacenter", datacenter)?);
        let instances = find(session, query(name, &tags, all)?, datacenter, fallback)?;
        answer::<PICKS>(&session.scope.store, &instances, result);
        Ok(())
    });
}

fn find(session: &Session, query: Query, datacenter: &str, fallback: bool) -> Result<Rc<Instances>> {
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
    Instances::decode(Listing::new(found), false).map(Rc::new)
}
