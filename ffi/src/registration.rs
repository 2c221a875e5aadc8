//! The C library's functions for service discovery that register this host's instances and report on their health.
//!
//! `reading` and `writing` run a function's body, and turn an error or a panic into a status and the caller's `error`.
//! `set` writes an out-parameter unless it is NULL.

use std::ffi::{c_char, c_void};

use cfgstore_client::services::{Health, Registration, ServiceChange};
use cfgstore_client::{Client, MAX_KEY_BYTES, Result};

use crate::boundary::{handle, invalid, out, reading, set, text, writing};
use crate::error::cfgstore_error_t;
use crate::instances::cfgstore_instances_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, value_argument};

/// Makes a call that changes an instance, and tells the caller whether the change has not reached the store yet.
fn change_instance(
    store: *const cfgstore_t,
    is_pending: *mut bool,
    call: impl AsyncFnOnce(Client) -> Result<ServiceChange>,
) -> Result<()> {
    let change = handle(store, "store")?.store.change_service(call)?;
    // `pending` is the reason for a delay, and is empty once the store has the change.
    set(is_pending, !change.pending.is_empty());
    Ok(())
}

/// Adds an instance of a service to this host, or replaces the one with the same id. It outlives this process, so
/// give it a check. `json` is an object such as {"name":"payment","port":8080,"check":{"ttl":10}}, whose "id"
/// defaults to the name. docs/code/discovery.md has all fields.
///
/// Later reads include the change, unless the call sets `is_pending`, which may be NULL, to true. The agent then
/// keeps the change, and writes it to the store as soon as it can. Fails with CFGSTORE_INVALID_ARGUMENT if the
/// store's address names members, because only a host's own socket takes registrations.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_register(
    store: *const cfgstore_t,
    json: *const c_void,
    json_length: usize,
    is_pending: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let registration = Registration::parse(&value_argument(json, json_length)?)?;
        change_instance(store, is_pending, async |client| {
            client.register_service(&registration).await
        })
    })
}

/// Removes an instance of this host. Fails with CFGSTORE_NOT_FOUND if there is none. Otherwise like
/// cfgstore_service_register().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_deregister(
    store: *const cfgstore_t,
    id: *const c_char,
    id_length: usize,
    is_pending: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let id = text(id, id_length, MAX_KEY_BYTES, "id")?;
        change_instance(store, is_pending, async |client| {
            client.deregister_service(id).await
        })
    })
}

/// Sets the state of an instance's TTL check, or of all of them if `check_id` is empty, and restarts their time.
/// `health` is a cfgstore_health_t. The note stays on this host. Otherwise like cfgstore_service_deregister().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_heartbeat(
    store: *const cfgstore_t,
    id: *const c_char,
    id_length: usize,
    check_id: *const c_char,
    check_id_length: usize,
    health: i32,
    note: *const c_char,
    note_length: usize,
    is_pending: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let id = text(id, id_length, MAX_KEY_BYTES, "id")?;
        let check = text(check_id, check_id_length, MAX_KEY_BYTES, "check_id")?;
        let note = text(note, note_length, MAX_KEY_BYTES, "note")?;
        let health = match health {
            1 => Health::Passing,
            2 => Health::Warning,
            3 => Health::Critical,
            other => {
                return Err(invalid(format!(
                    "health is {other}, which is not a cfgstore_health_t"
                )));
            }
        };
        change_instance(store, is_pending, async |client| {
            client.service_heartbeat(id, check, health, note).await
        })
    })
}

/// Takes an instance out of service for a reason, or puts it back if `reason` is NULL. Otherwise like
/// cfgstore_service_deregister().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_maintain(
    store: *const cfgstore_t,
    id: *const c_char,
    id_length: usize,
    reason: *const c_char,
    reason_length: usize,
    is_pending: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let id = text(id, id_length, MAX_KEY_BYTES, "id")?;
        let reason = (!reason.is_null()).then_some(text(reason, reason_length, MAX_KEY_BYTES, "reason")?);
        change_instance(store, is_pending, async |client| {
            client.maintain_service(id, reason).await
        })
    })
}

/// Asks the agent for the instances of this host. Their JSON also has the last output of each check.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_service_local(
    store: *const cfgstore_t,
    instances: *mut *mut cfgstore_instances_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(instances, "instances")?;
        let client = handle(store, "store")?.store.client();
        let local = client.run(async |client| client.local_services().await)?;
        result.give(cfgstore_instances_t::of(&local.instances));
        Ok(())
    })
}
