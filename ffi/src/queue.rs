//! The work queue.

use std::ffi::{c_char, c_void};
use std::ptr;

use cfgstore_client::Job;

use crate::boundary::{handle, optional, out, reading, set, take, writing};
use crate::error::cfgstore_error_t;
use crate::lock::{cfgstore_lock_t, lock_options, named};
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, decodable_argument};

/// One attempt at a job. It ends like a lock, and unless the job is completed by then, the job returns to the
/// front of its queue. Free it with cfgstore_job_release().
pub struct cfgstore_job_t {
    job: Job,
    /// The id, followed by NUL.
    id: String,
    lock: cfgstore_lock_t,
}

/// Appends a job to the queue `name`. Failures are those of cfgstore_put().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_queue_put(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    value: *const c_void,
    value_length: usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let (store, name) = named(store, name, name_length)?;
        let value = decodable_argument(value, value_length)?;
        store
            .client()
            .run(async |client| client.put_job(name, value).await.map(drop))
    })
}

/// Sets `count` to the number of jobs that are not completed, including those that workers hold.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_queue_count(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    count: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        set(count, 0);
        let (store, name) = named(store, name, name_length)?;
        let jobs = store.client().run(async |client| client.count_jobs(name).await)?;
        set(count, jobs);
        Ok(())
    })
}

/// Takes the oldest available job of the queue `name`. After `wait_ms`, it returns CFGSTORE_OK and sets `job`
/// to NULL. Otherwise like cfgstore_lock_acquire().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_queue_take(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    ttl_ms: i64,
    wait_ms: i64,
    job: *mut *mut cfgstore_job_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let taken = out(job, "job")?;
        let (store, name) = named(store, name, name_length)?;
        let options = lock_options(ttl_ms, wait_ms)?;
        if let Some((lock, job)) = store.synced(|client| client.take_job(name, &options))? {
            let (id, lock) = (job.id() + "\0", cfgstore_lock_t::new(store, lock));
            taken.give(cfgstore_job_t { job, id, lock });
        }
        Ok(())
    })
}

/// Returns the job's id, which is the same in each attempt, or NULL for NULL. The string is NUL-terminated
/// and valid until the handle is freed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_id(job: *const cfgstore_job_t) -> *const c_char {
    optional(job).map_or(ptr::null(), |job| job.id.as_ptr().cast())
}

/// Returns how often the job has been taken, including this time, or 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_attempts(job: *const cfgstore_job_t) -> i64 {
    optional(job).map_or(0, |job| job.job.attempts())
}

/// Returns the payload, which is not NUL-terminated and is valid until the handle is freed. Fails with
/// CFGSTORE_SEALED if it cannot be decrypted. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_value(
    job: *const cfgstore_job_t,
    value: *mut *const c_char,
    value_length: *mut usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        set(value, ptr::null());
        set(value_length, 0);
        let payload = handle(job, "job")?.job.payload()?;
        set(value, payload.as_ptr().cast());
        set(value_length, payload.len());
        Ok(())
    })
}

/// Returns the lock on this job. It belongs to the handle, so do not release it. Returns NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_lock(job: *const cfgstore_job_t) -> *const cfgstore_lock_t {
    optional(job).map_or(ptr::null(), |job| &raw const job.lock)
}

/// Removes the job from its queue. The handle must still be released.
///
/// Fails with CFGSTORE_LOCK_LOST if this worker no longer holds the job. After any other failure, it can be
/// called again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_complete(
    job: *const cfgstore_job_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let job = handle(job, "job")?;
        let client = job.lock.held.store().client();
        client.run(async |client| client.complete_job(&job.job).await)
    })
}

/// Frees the handle, and returns the job to its queue unless it is completed. Otherwise like
/// cfgstore_lock_release().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_job_release(
    job: *mut cfgstore_job_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || take(job).map_or(Ok(()), |job| job.lock.held.release()))
}
