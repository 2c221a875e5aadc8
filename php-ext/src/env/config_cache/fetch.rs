//! Gets Laravel's cached configuration when a worker does not have it in its own memory.
//!
//! The worker looks among the finished builds in shared memory, and starts a build if none fits. It never waits: until
//! the build has ended, its requests run without a cache.
//!
//! A *build* runs `config:cache` in the background for one set of stored variables, which this file calls a *variant*.
//! An [`Offer`] holds the variant of the request.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use cfgstore_config_cache::{Error, Inputs, RequestValues, WantedConfiguration, remove_of_application};
use cfgstore_link_usage::notes::{Event, version_of};
use cfgstore_links::Link;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel;

use super::configuration::Configuration;
use super::memory::{CacheAnswer, Offer};
use super::{Origin, may_use, pool, sys};
use crate::engine::protect;
use crate::env::{left_out, notes, wording};
use crate::failure::Result;
use crate::read::now_ms;

/// How long a worker remembers that a build is still running, or that it has failed. Looking again on each request
/// would make uncached requests slower still.
const RECHECK_BUILD_MS: u64 = 50;
const RECHECK_FAILURE_MS: u64 = 1_000;

/// Looks for an application's configuration. The answer may be that there is none yet.
#[cold]
pub fn answer_for(application: &Path, link: &Link, offer: &Offer) -> Result<CacheAnswer> {
    let variant = &offer.variant;
    let app_env = variant.app_env.as_deref().or(offer.server_app_env.as_deref());
    let inputs = Inputs::of(application, app_env);
    let mut answer = CacheAnswer {
        application: application.into(),
        variant: Rc::downgrade(variant),
        server_app_env: offer.server_app_env.clone(),
        versions: inputs.versions(),
        inputs,
        configuration: None,
        // The answer does not expire, unless a branch below says so.
        until_ms: u64::MAX,
        used_ms: Cell::new(now_ms()),
    };

    // `versions` is `None` if caching is off, because nobody has run `config:cache`. The application's old builds are
    // of no use then, and are deleted.
    let (Some(versions), Some(origin)) = (answer.versions, &variant.origin) else {
        remove_of_application(application);
        return Ok(answer);
    };

    let wanted = WantedConfiguration {
        application,
        link,
        inputs: &answer.inputs,
        versions,
        values: request_values(offer, origin),
        pool: pool::current()?,
        may_run: may_use(&application.join(laravel::CONSOLE))?,
    };
    // `fetch` may ask whether a dotenv file can be parsed, and takes only a `bool` as the answer. If PHP itself fails
    // during that check, the callback answers yes, and the failure is raised afterwards.
    let mut dotenv_check = Ok(true);
    let fetched = wanted.fetch(|dotenv| {
        dotenv_check = can_load(dotenv);
        !matches!(dotenv_check, Ok(false))
    });
    dotenv_check?;

    let built = match fetched {
        Ok(Some(built)) => built,
        Ok(None) => {
            answer.until_ms = now_ms() + RECHECK_BUILD_MS;
            return Ok(answer);
        }
        Err(error) => return after_failure(answer, application, &error),
    };

    // `in_spite_of` is set if the dotenv file was edited and gives no new build. `built` is then the build from before
    // the edit.
    if let Some(cause) = built.in_spite_of {
        report_stand_in(link, answer.inputs.dotenv(), &cause)?;
        // A broken file needs no timer, because it is tried again when it changes.
        if cause != Error::BrokenDotenv {
            answer.until_ms = now_ms() + RECHECK_FAILURE_MS;
        }
    }

    // If this PHP cannot restore the build, even with a fatal error, mark the build as failed, so that the next request
    // does not try again.
    let reject = || wanted.reject(Error::NotRestored);
    let restored = Configuration::restore(built.serialized).inspect_err(|_| _ = reject())?;
    if restored.is_none() {
        let error = reject();
        return after_failure(answer, application, &error);
    }
    answer.configuration = restored;
    Ok(answer)
}

/// Logs why an application is not cached, and lets the answer expire soon.
fn after_failure(mut answer: CacheAnswer, application: &Path, error: &Error) -> Result<CacheAnswer> {
    left_out::log_hourly(&[wording::not_cached(application, error)])?;
    answer.until_ms = now_ms() + RECHECK_FAILURE_MS;
    Ok(answer)
}

/// Collects the variables from which the request's configuration is built, with their revision and keys.
fn request_values<'a>(offer: &'a Offer, origin: &Origin) -> RequestValues<'a> {
    let mut variables = offer.variant.values();
    if let Some(app_env) = &offer.server_app_env {
        variables.insert(APP_ENV.into(), app_env.clone());
    }
    RequestValues {
        variables,
        secrets: &offer.variant.secrets,
        canaries: &offer.variant.canaries,
        cluster_id: origin.cluster_id,
        revision: origin.revision,
        published: origin.published,
        keys: origin.keys(),
    }
}

/// Asks the application's own phpdotenv whether it can parse a file. A missing file is fine, and an unreadable one is
/// not. If phpdotenv is too old to have `parse()`, the file counts as fine.
fn can_load(dotenv: &Path) -> Result<bool> {
    // In hexadecimal, the path needs no quoting in PHP's code.
    let path_bytes = dotenv.as_os_str().as_encoded_bytes();
    let path = String::from_iter(path_bytes.iter().map(|byte| format!("{byte:02x}")));
    let trial = format!(
        "(static function ($file) {{
            if (!is_readable($file)) return !file_exists($file);
            try {{ Dotenv\\Dotenv::parse(file_get_contents($file)); }}
            catch (Throwable $error) {{ return !$error instanceof Dotenv\\Exception\\ExceptionInterface; }}
            return true;
        }})(hex2bin('{path}'))"
    );
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_is_expression_true(trial.as_ptr(), trial.len()) })
}

/// Tells the host's status and PHP's log that requests keep a configuration from before an edit of the dotenv file.
fn report_stand_in(link: &Link, dotenv: &Path, error: &Error) -> Result {
    let event = Event::Broken {
        file: dotenv.into(),
        version: version_of(dotenv).unwrap_or_default(),
    };
    notes::save(link, event);
    left_out::log_hourly(&[wording::older_cache_kept(dotenv, error)])
}
