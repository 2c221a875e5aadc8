//! What a link changes about an application's dotenv files, on a host or in a container.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_client::environment::check_name;
use cfgstore_common::listed;
use cfgstore_local::links;

/// Where applications usually load their dotenv files, and the code, without spaces and quotes, that lets those win.
const LOADERS: &str = "composer.json index.php public/index.php public_html/index.php web/index.php bin/console bootstrap.php \
    bootstrap/app.php config/bootstrap.php config/application.php wp-config.php";
const OVERWRITING: &str = "dotenv_overload:true dotenv_overload=>true dotenv_overload]=true overrideExistingVars:true \
    ->overload( Dotenv::createMutable( Dotenv::createUnsafeMutable(";

pub fn text_of(file: &Path) -> String {
    file.is_file()
        .then(|| links::read(file).ok())
        .flatten()
        .unwrap_or_default()
}

/// Returns the first line of each value in a dotenv file or `.env.local.php`, even if the file is malformed.
pub fn assignments(file: &Path) -> BTreeMap<String, String> {
    let assignment = |line: &str| {
        let (name, value) = line.trim().trim_start_matches("export ").split_once('=')?;
        let name = check_name(name.trim_matches([' ', '\'']).as_bytes()).ok()?;
        Some((
            name.into(),
            value
                .split(" #")
                .next()?
                .trim_matches([' ', '>', ',', '"', '\''])
                .into(),
        ))
    };
    text_of(file).lines().filter_map(assignment).collect()
}

/// Describes each file that tells the application's dotenv library to overwrite existing variables.
pub fn overwriting(application: &Path, is_stored: impl Fn(&String) -> bool) -> Vec<String> {
    let has_values = [".env", ".env.local", ".env.local.php"]
        .iter()
        .any(|it| assignments(&application.join(it)).keys().any(&is_stored));
    let overwrites = |line: &str| {
        let code = line.replace([' ', '\t', '"', '\''], "");
        !code.starts_with(['/', '#', '*']) && OVERWRITING.split(' ').any(|it| code.contains(it))
    };
    let files = LOADERS.split(' ').map(|it| application.join(it));
    let found = files.filter(|it| has_values && text_of(it).lines().any(overwrites));
    Vec::from_iter(found.map(|it| {
        format!(
            "{} lets the dotenv files overwrite the linked variables; turn dotenv_overload off, or use load() and createImmutable()",
            it.display()
        )
    }))
}

/// Vite and Mix read these from `.env` themselves.
pub fn is_for_build(name: &str) -> bool {
    name.starts_with("VITE_") || name.starts_with("MIX_")
}

/// Once `APP_ENV` comes from outside, Laravel loads `.env.production` in place of `.env`. Describes what that changes.
pub fn displaced_by_laravel(
    application: &Path,
    app_env: &str,
    is_set: impl Fn(&str) -> bool,
) -> Option<String> {
    let [usual, file, artisan] =
        [".env", &format!(".env.{app_env}"), "artisan"].map(|it| application.join(it));
    (usual.is_file() && file.is_file() && artisan.is_file()).then_some(())?;
    let (before, after) = (assignments(&usual), assignments(&file));
    // Vite reads a file of the same name.
    let changes = |it: &&String| !is_set(it) && before.get(*it) != after.get(*it) && !is_for_build(it);
    let changed = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(changes).cloned());
    (!changed.is_empty()).then(|| format!(
            "Laravel would load {} instead of .env, which changes {}; rename the file that the application does not use",
            file.display(),
            listed(changed)
    ))
}
