//! The C library's functions for service discovery that find, pick and watch the instances of a service.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `handle`
//! borrows the object behind a pointer, and `out` prepares an out-parameter, to which `give` hands a new object.

use std::ffi::{c_char, c_int};
use std::os::fd::AsRawFd;
use std::sync::Mutex;

use cfgstore_client::services::Query;
use cfgstore_client::{MAX_KEY_BYTES, Result};
use cfgstore_common::IgnorePoison;
use cfgstore_local::ServiceWatch;

use crate::boundary::{array, handle, invalid, out, reading, set, sized_struct, take, text, unfailing};
use crate::error::cfgstore_error_t;
use crate::instances::cfgstore_instances_t;
use crate::options::{cfgstore_text_t, milliseconds};
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;
use crate::watch::timeout_error;

/// No instance has more tags.
const MAX_TAGS: usize = 64;

/// The options of a look-up. Initialize it with CFGSTORE_LOOKUP_INIT, or pass NULL for the defaults.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_lookup_t {
    /// The size of this struct, which lets later versions add fields.
    pub size: usize,
    /// An instance must have all of these tags.
    pub tags: *const cfgstore_text_t,
    /// Their number, at most 64.
    pub tag_count: usize,
    /// The data centre. Empty for that of this host.
    pub datacenter: *const c_char,
    /// Its length in bytes.
    pub datacenter_length: usize,
    /// If not 0, the other data centres are tried in their order when the first has no such instance.
    pub fallback: i32,
    /// If not 0, critical instances are included.
    pub all: i32,
}

/// Reports the instances of a service whenever they change. Free it with cfgstore_service_watch_close().
pub struct cfgstore_service_watch_t {
    watch: Mutex<ServiceWatch>,
}

/// Builds the query from the caller's name and options.
fn build_query(name: *const c_char, name_length: usize, options: *const cfgstore_lookup_t) -> Result<Query> {
    let owned = |pointer, length, what| text(pointer, length, MAX_KEY_BYTES, what).map(str::to_owned);
    let mut query = Query {
        name: owned(name, name_length, "name")?,
        ..Query::default()
    };
    if let Some(options) = sized_struct(options, "options")? {
        if options.tag_count > 0 {
            for tag in array(options.tags, options.tag_count, MAX_TAGS, "tags")? {
                query.tags.push(owned(tag.text, tag.length, "a tag")?);
            }
        }
        query.datacenter = owned(options.datacenter, options.datacenter_length, "datacenter")?;
        query.fallback = options.fallback != 0;
        query.all = options.all != 0;
    }
    Ok(query)
}

/// Returns the healthy instances of a service, which may be none. Like cfgstore_get(), it reads the mirror, and works
/// while no server responds. The store's prefix, layers and keyring do not apply.
///
/// A named data centre needs the agent, and so does a fallback once it happens. Fails with CFGSTORE_NOT_FOUND for an
/// unknown data centre.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_find(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    options: *const cfgstore_lookup_t,
    instances: *mut *mut cfgstore_instances_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(instances, "instances")?;
        let found = handle(store, "store")?
            .store
            .find_service(&build_query(name, name_length, options)?)?;
        result.give(cfgstore_instances_t::of(&found.instances));
        Ok(())
    })
}

/// Like cfgstore_service_find(), but the list has one instance, chosen at random by weight. It is empty if no instance
/// is healthy. The option `all` has no effect.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_pick(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    options: *const cfgstore_lookup_t,
    instances: *mut *mut cfgstore_instances_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(instances, "instances")?;
        let query = Query {
            all: false,
            ..build_query(name, name_length, options)?
        };
        let found = handle(store, "store")?.store.find_service(&query)?;
        result.give(cfgstore_instances_t::of(found.pick()));
        Ok(())
    })
}

/// Starts a watch of the result of cfgstore_service_find(). Fails with CFGSTORE_INVALID_ARGUMENT if the options have
/// a data centre or a fallback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_watch_open(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    options: *const cfgstore_lookup_t,
    watch: *mut *mut cfgstore_service_watch_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(watch, "watch")?;
        let query = build_query(name, name_length, options)?;
        if query.fallback || !query.datacenter.is_empty() {
            return Err(invalid(
                "a watch covers only this data centre; leave out datacenter and fallback",
            ));
        }
        let watch = Mutex::new(handle(store, "store")?.store.watch_service(query)?);
        result.give(cfgstore_service_watch_t { watch });
        Ok(())
    })
}

/// Returns the present instances at the first call, and later the new list after each change of it. For `timeout_ms`
/// and the failures, see cfgstore_watch_next().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_watch_next(
    watch: *const cfgstore_service_watch_t,
    timeout_ms: i64,
    instances: *mut *mut cfgstore_instances_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(instances, "instances")?;
        let mut watch = handle(watch, "watch")?.watch.lock().ignore_poison();
        let next = watch.next(milliseconds(timeout_ms))?;
        let found = next.ok_or_else(|| timeout_error(timeout_ms))?;
        result.give(cfgstore_instances_t::of(&found));
        Ok(())
    })
}

/// Like cfgstore_watch_fd(). The descriptor does not announce the first list, so fetch that before you wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_watch_fd(
    watch: *const cfgstore_service_watch_t,
    fd: *mut c_int,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let mut watch = handle(watch, "watch")?.watch.lock().ignore_poison();
        set(fd, watch.fd()?.as_raw_fd());
        Ok(())
    })
}

/// Ends a watch and frees it. NULL is allowed. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_watch_close(watch: *mut cfgstore_service_watch_t) {
    unfailing((), || drop(take(watch)));
}
