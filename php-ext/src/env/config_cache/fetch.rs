//! Gets a configuration that the worker's memory lacks.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use cfgstore_config_cache::{Built, Error, Inputs, Values, Wanted, remove_of_application};
use cfgstore_link_usage::notes::{Event, version_of};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel;
use cfgstore_links::{Link, log_line};

use super::configuration::Configuration;
use super::memory::{Entry, Offer};
use super::{Origin, may_use, pool, sys};
use crate::engine::protect;
use crate::env::{left_out, notes};
use crate::failure::Result;
use crate::read::now_ms;

/// A look at the records costs a part of an uncached request, so a worker remembers a miss for a moment.
const RECHECK_BUILD_MS: u64 = 50;
const RECHECK_FAILURE_MS: u64 = 1_000;

#[cold]
pub fn entry(application: &Path, link: &Link, offer: &Offer) -> Result<Entry> {
    let variant = &offer.variant;
    let inputs = Inputs::of(
        application,
        variant.app_env.as_deref().or(offer.server_app_env.as_deref()),
    );
    let mut entry = Entry {
        application: application.into(),
        variant: Rc::downgrade(variant),
        server_app_env: offer.server_app_env.clone(),
        versions: inputs.versions(),
        inputs,
        configuration: None,
        until_ms: u64::MAX,
        used_ms: Cell::new(now_ms()),
    };
    let (Some(versions), Some(origin)) = (entry.versions, &variant.origin) else {
        remove_of_application(application);
        return Ok(entry);
    };
    let wanted = Wanted {
        application,
        link,
        inputs: &entry.inputs,
        versions,
        values: values(offer, origin),
        pool: pool::current()?,
        may_run: may_use(&application.join(laravel::CONSOLE))?,
    };
    let mut asked = Ok(true);
    let fetched = wanted.fetch(|dotenv| {
        asked = can_load(dotenv);
        !matches!(asked, Ok(false))
    });
    asked?;

    let fetched = match fetched {
        Ok(Some(Built {
            serialized,
            in_spite_of,
        })) => {
            if let Some(cause) = in_spite_of {
                report_stand_in(link, entry.inputs.dotenv(), &cause)?;
                // A broken file is tried again when it changes.
                if cause != Error::BrokenDotenv {
                    entry.until_ms = now_ms() + RECHECK_FAILURE_MS;
                }
            }
            // After a fatal error too, the next request must not try the same.
            let reject = || wanted.reject(Error::NotRestored);
            let restored = Configuration::restore(serialized).inspect_err(|_| _ = reject())?;
            restored.map(Some).ok_or_else(reject)
        }
        Ok(None) => Ok(None),
        Err(error) => Err(error),
    };
    match fetched {
        Ok(Some(configuration)) => entry.configuration = Some(configuration),
        Ok(None) => entry.until_ms = now_ms() + RECHECK_BUILD_MS,
        Err(error) => {
            log(application, &error)?;
            entry.until_ms = now_ms() + RECHECK_FAILURE_MS;
        }
    }
    Ok(entry)
}

fn values<'a>(offer: &'a Offer, origin: &Origin) -> Values<'a> {
    let mut variables = offer.variant.values();
    variables.extend(offer.server_app_env.clone().map(|it| (APP_ENV.into(), it)));
    Values {
        variables,
        secrets: &offer.variant.secrets,
        canaries: &offer.variant.canaries,
        cluster_id: origin.cluster_id,
        revision: origin.revision,
        published: origin.published,
        keys: origin.keys(),
    }
}

fn log(application: &Path, error: &Error) -> Result {
    let cause = format!(
        "Laravel's configuration in {} is not cached, because {error}",
        application.display()
    );
    left_out::log_hourly(&[log_line(&cause, error.hint())])
}

/// Asks the application's own phpdotenv. A version without this method counts as able to load the file.
fn can_load(dotenv: &Path) -> Result<bool> {
    let path = String::from_iter(
        dotenv
            .as_os_str()
            .as_encoded_bytes()
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );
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

fn report_stand_in(link: &Link, dotenv: &Path, error: &Error) -> Result {
    let event = Event::Broken {
        file: dotenv.into(),
        version: version_of(dotenv).unwrap_or_default(),
    };
    notes::save(link, event);

    let cause = format!(
        "Laravel keeps its configuration from before the last edit of {}, because {error}",
        dotenv.display()
    );
    left_out::log_hourly(&[log_line(&cause, error.hint())])
}
