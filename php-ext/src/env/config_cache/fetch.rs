//! Gets Laravel's cached configuration when a worker does not have it in its own memory.
//!
//! The worker looks among the finished builds in shared memory, and starts a build if none fits. It never waits: until
//! the build has ended, its requests run without a cache.
//!
//! A *build* runs `config:cache` in the background for one set of stored variables. A [`CacheKey`] holds those of the
//! request.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use cfgstore_config_cache::{
    ConfigurationLookup, Error, InputFiles, RequestValues, remove_application_records,
};
use cfgstore_link_values::notes::{Event, file_version};
use cfgstore_links::Link;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel;

use super::configuration::Configuration;
use super::memory::{CacheEntry, CacheKey};
use super::{Origin, may_access_file, pool, sys};
use crate::engine::protect;
use crate::env::{left_out, notes, wording};
use crate::failure::Result;
use crate::read::now_ms;

/// How long a worker remembers that a build is still running, or that it has failed. Looking again on each request
/// would make uncached requests slower still.
const BUILDING_TTL_MS: u64 = 50;
const FAILURE_TTL_MS: u64 = 1_000;

/// Looks for an application's configuration. The entry may say that there is none yet.
#[cold]
pub fn look_up_configuration(application: &Path, link: &Link, key: &CacheKey) -> Result<CacheEntry> {
    let variable_set = &key.variable_set;
    let app_env = variable_set.app_env.as_deref().or(key.server_app_env.as_deref());
    let inputs = InputFiles::in_application(application, app_env);
    let mut entry = CacheEntry {
        application: application.into(),
        variable_set: Rc::downgrade(variable_set),
        server_app_env: key.server_app_env.clone(),
        versions: inputs.read_versions(),
        inputs,
        configuration: None,
        // The entry does not expire, unless a branch below says so.
        expires_ms: u64::MAX,
        last_used_ms: Cell::new(now_ms()),
    };

    // `versions` is `None` if caching is off, because nobody has run `config:cache`. The application's old builds are
    // of no use then, and are deleted.
    let (Some(versions), Some(origin)) = (entry.versions, &variable_set.origin) else {
        remove_application_records(application);
        return Ok(entry);
    };

    let lookup = ConfigurationLookup {
        application,
        link,
        inputs: &entry.inputs,
        versions,
        values: request_values(key, origin),
        pool: pool::describe_current()?,
        may_run_artisan: may_access_file(&application.join(laravel::CONSOLE))?,
    };
    // `get_or_start_build` may ask whether a dotenv file can be parsed, and takes only a `bool` as the answer. If PHP
    // itself fails during that check, the callback answers yes, and the failure is raised afterwards.
    let mut dotenv_check = Ok(true);
    let fetched = lookup.get_or_start_build(|dotenv| {
        dotenv_check = can_parse_dotenv(dotenv);
        !matches!(dotenv_check, Ok(false))
    });
    dotenv_check?;

    let built = match fetched {
        Ok(Some(built)) => built,
        Ok(None) => {
            entry.expires_ms = now_ms() + BUILDING_TTL_MS;
            return Ok(entry);
        }
        Err(error) => return record_failure(entry, application, &error),
    };

    // `fallback_reason` is set if the dotenv file was edited and gives no new build. `built` is then the build from
    // before the edit.
    if let Some(cause) = built.fallback_reason {
        report_fallback(link, entry.inputs.active_dotenv(), &cause)?;
        // A broken file needs no timer, because it is tried again when it changes.
        if cause != Error::BrokenDotenv {
            entry.expires_ms = now_ms() + FAILURE_TTL_MS;
        }
    }

    // If this PHP cannot restore the build, even with a fatal error, mark the build as failed, so that the next request
    // does not try again.
    let mark_failed = || lookup.mark_failed(Error::NotRestored);
    let restored = Configuration::deserialize(built.serialized).inspect_err(|_| _ = mark_failed())?;
    if restored.is_none() {
        let error = mark_failed();
        return record_failure(entry, application, &error);
    }
    entry.configuration = restored;
    Ok(entry)
}

/// Logs why an application is not cached, and lets the entry expire soon.
fn record_failure(mut entry: CacheEntry, application: &Path, error: &Error) -> Result<CacheEntry> {
    left_out::log_hourly(&[wording::not_cached(application, error)])?;
    entry.expires_ms = now_ms() + FAILURE_TTL_MS;
    Ok(entry)
}

/// Collects the variables from which the request's configuration is built, with their revision and keys.
fn request_values<'a>(key: &'a CacheKey, origin: &Origin) -> RequestValues<'a> {
    let mut variables = key.variable_set.values();
    if let Some(app_env) = &key.server_app_env {
        variables.insert(APP_ENV.into(), app_env.clone());
    }
    RequestValues {
        variables,
        secrets: &key.variable_set.secrets,
        canaries: &key.variable_set.canaries,
        cluster_id: origin.cluster_id,
        revision: origin.revision,
        published: origin.published,
        keys: origin.keys(),
    }
}

/// Asks the application's own phpdotenv whether it can parse a file. A missing file is fine, and an unreadable one is
/// not. If phpdotenv is too old to have `parse()`, the file counts as fine.
fn can_parse_dotenv(dotenv: &Path) -> Result<bool> {
    // In hexadecimal, the path needs no quoting in PHP's code.
    let path_bytes = dotenv.as_os_str().as_encoded_bytes();
    let path = data_encoding::HEXLOWER.encode(path_bytes);
    let probe = format!(
        "(static function ($file) {{
            if (!is_readable($file)) return !file_exists($file);
            try {{ Dotenv\\Dotenv::parse(file_get_contents($file)); }}
            catch (Throwable $error) {{ return !$error instanceof Dotenv\\Exception\\ExceptionInterface; }}
            return true;
        }})(hex2bin('{path}'))"
    );
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_is_expression_true(probe.as_ptr(), probe.len()) })
}

/// Tells the host's status and PHP's log that requests keep a configuration from before an edit of the dotenv file.
fn report_fallback(link: &Link, dotenv: &Path, error: &Error) -> Result {
    let event = Event::Broken {
        file: dotenv.into(),
        version: file_version(dotenv).unwrap_or_default(),
    };
    notes::save_note(link, event);
    left_out::log_hourly(&[wording::older_cache_kept(dotenv, error)])
}
