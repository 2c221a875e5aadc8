//! Signs in a directory that the application does not run with the values in its files.

use std::path::Path;

use cfgstore_client::cause;
use cfgstore_common::listed;
use cfgstore_documents::Dialect;
use cfgstore_import::{APP_ENV, DUMP, Reader, Reading, Seen, Values};
use cfgstore_links::frameworks::laravel;
use cfgstore_links::{Links, file};

use super::files::{has, mentions};
use crate::arguments::env::ImportVariables;
use crate::failure::Failure;

/// Returns warnings, or fails if the files are probably the wrong ones. `dir` is `None` for a named file.
pub fn check(
    arguments: &ImportVariables,
    reading: &Reading<'_>,
    values: &Values,
    dir: Option<&Path>,
    files: &[String],
) -> Result<Vec<String>, Failure> {
    let environment = &arguments.environment;
    let mut warnings = reading.surprises(
        environment,
        values,
        dir.is_some_and(|it| has(it, ".env.production")),
    )?;
    let Some(dir) = dir else { return Ok(warnings) };
    let app_env = values.get(APP_ENV).map(Seen::value).unwrap_or_default();
    let is_symfony = Reader::dialect(reading.reader) == Dialect::Symfony;
    let all = Links::new(file::readable_links());
    if let Some(place) = all
        .covering(dir)
        .filter(|it| it.link.environment() != environment.as_str())
        && !(reading.stored.is_empty() || arguments.overwrite)
    {
        let cause = cause!(
            "{} is linked to {}, so its files may not be meant for {environment}",
            dir.display(),
            place.link.environment()
        );
        return Err(Failure::invalid(cause.hint("if they are, add --overwrite")));
    }
    let modified = |file: &str| dir.join(file).metadata().and_then(|it| it.modified()).ok();
    let cache = laravel::CONFIG_CACHE;
    if reading.stored.is_empty() && has(dir, cache) && files.iter().any(|it| modified(it) > modified(cache)) {
        warnings.push(format!("{cache} is older than the imported file, so the application may still run with other values; check them before you link it"));
    }
    if files == [DUMP]
        && reading
            .lines
            .iter()
            .any(|it| modified(&it.source) > modified(DUMP))
    {
        warnings.push(format!("new variables come only from {DUMP}, as for Symfony, although other files are newer; `composer dump-env` renews it"));
    }
    for option in [
        "dotenv_overload",
        "dotenv_path",
        "dotenv_extra_paths",
        "disable_dotenv",
        "env_var_name",
    ] {
        if mentions(dir, "composer.json", option) {
            warnings.push(format!("composer.json sets {option}, which the import does not follow; compare the result with `bin/console debug:dotenv`"));
        }
    }
    let own = format!(".env.{app_env}");
    let is_unread = |file: &String| !is_symfony && has(dir, file) && !files.contains(file);
    if is_unread(&own) {
        warnings.push(format!(
            "{own} is not imported, but Laravel reads it instead of .env once a link or the web server sets APP_ENV; import it with --app-env {app_env}, or remove it"
        ));
    } else if !reading.is_settled(&app_env) {
        let unread = listed(
            [".env.local", ".env.production"]
                .map(str::to_owned)
                .into_iter()
                .filter(is_unread),
        );
        warnings.extend((!unread.is_empty()).then(|| {
            format!(
                "these files are not imported: {unread}; if the application reads one, import it by its name"
            )
        }));
    }
    Ok(warnings)
}
