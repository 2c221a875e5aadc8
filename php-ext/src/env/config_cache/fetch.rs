//! Gets a configuration that the worker's memory lacks.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

use cfgstore_config_cache::{Error, Inputs, Values, Wanted, remove_of_application};
use cfgstore_links::{Link, log_line};

use super::configuration::Configuration;
use super::memory::Entry;
use super::pool;
use crate::env::declared::Variant;
use crate::env::left_out;
use crate::failure::Result;
use crate::read::now_ms;

/// Returns `None` if the next request must ask again.
#[cold]
pub fn entry(application: &Path, link: &Link, variant: &Rc<Variant>) -> Result<Option<Entry>> {
    let inputs = Inputs::of(application, variant.app_env.as_deref());
    let mut entry = Entry {
        application: application.into(),
        variant: Rc::downgrade(variant),
        versions: inputs.versions(),
        inputs,
        configuration: None,
        record_of_canary: None,
        used_ms: Cell::new(now_ms()),
    };
    let Some(versions) = entry.versions else {
        remove_of_application(application);
        return Ok(Some(entry));
    };
    let Some(origin) = &variant.origin else {
        return Ok(None);
    };
    let keys = origin
        .store
        .upgrade()
        .and_then(|it| it.source().environment_keyring(&origin.name).ok()?);
    let wanted = Wanted {
        application,
        link,
        inputs: &entry.inputs,
        versions,
        values: Values {
            variables: variant.values(),
            secrets: &variant.secrets,
            canaries: &variant.canaries,
            cluster_id: origin.cluster_id,
            revision: origin.revision,
            published: origin.published,
            keys,
        },
        pool: pool::current()?,
    };
    let built = match wanted.fetch() {
        Ok(Some(built)) => built,
        Ok(None) => return Ok(None),
        Err(error) => return log(application, &error).map(|()| None),
    };
    let restored = Configuration::restore(built.serialized);
    let Ok(Some(configuration)) = restored else {
        let error = wanted.reject(Error::NotRestored);
        restored?;
        return log(application, &error).map(|()| None);
    };
    entry.configuration = Some(configuration);
    entry.record_of_canary = (!variant.canaries.is_empty()).then_some(built.record);
    Ok(Some(entry))
}

fn log(application: &Path, error: &Error) -> Result {
    let cause = format!(
        "Laravel's configuration in {} is not cached, because {error}",
        application.display()
    );
    left_out::log_hourly(&[log_line(&cause, error.remedy())])
}
