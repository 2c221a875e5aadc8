//! Finds out whether a PHP has cfgstore's extension. An installed program is asked with `-i`, which also shows the
//! version and the settings. For a running process, only the files in its memory tell.

use std::collections::BTreeMap;
use std::path::Path;

use super::program::Setting;
use crate::access::{LaunchError, Launcher, Process, check_search_path};

/// A setting that is invalid on purpose, like [`INVALID_KEYRING`]. With valid settings, `php -i` would open the store
/// and run the command that fetches the encryption keys. So each run gets one of the two invalid settings.
pub(super) const INVALID_ENDPOINTS: &str = "cfgstore.endpoints=agent:";
const INVALID_KEYRING: &str = "cfgstore.keyring=relative";

/// The extension as a PHP program loads it from php.ini.
pub(super) struct Extension {
    pub version: String,
    /// Its settings, without the prefix `cfgstore.`.
    pub settings: BTreeMap<String, Setting>,
}

impl Extension {
    /// Asks `php` or `php-fpm`, with options such as `-d`. Returns `None` if it does not load the extension.
    pub fn query(
        php: &Path,
        options: &[&str],
        launcher: &Launcher,
    ) -> Result<Option<Extension>, LaunchError> {
        // The launcher would drop an untrusted folder from these variables, and the answer would then be about another
        // php.ini. So such a folder is an error.
        check_search_path("PHPRC")?;
        check_search_path("PHP_INI_SCAN_DIR")?;

        // A run cannot show the real value of the setting that it makes invalid. So there are two runs. The first
        // breaks `endpoints`, and gives all other settings. The second breaks `keyring`, and gives `endpoints`.
        let run_phpinfo = |invalid_setting| {
            let phpinfo = launcher.run_installed(php, &[options, &["-d", invalid_setting, "-i"]].concat())?;
            Ok(Extension::parse(&phpinfo))
        };
        let Some(mut extension) = run_phpinfo(INVALID_ENDPOINTS)? else {
            return Ok(None);
        };

        extension.settings.remove("endpoints");
        if let Some(mut second_run) = run_phpinfo(INVALID_KEYRING)? {
            extension
                .settings
                .extend(second_run.settings.remove_entry("endpoints"));
        }
        Ok(Some(extension))
    }

    /// Parses the extension's section in the output of `php -i`, where each setting is a row such as
    /// `cfgstore.endpoints => local value => master value`. Returns `None` if there is no such section.
    fn parse(phpinfo: &str) -> Option<Extension> {
        let section = phpinfo.split_once("\ncfgstore support => enabled\n")?.1;
        let version = section.lines().next()?.strip_prefix("Version => ")?.to_owned();

        let table = section.split_once("\nDirective => ")?.1.lines().skip(1);
        let rows = table.map_while(|line| {
            let (name, values) = line.strip_prefix("cfgstore.")?.split_once(" => ")?;
            Some((name, values.split_once(" => ")?.0))
        });
        let settings =
            rows.filter_map(|(name, displayed)| Some((name.to_owned(), parse_setting(name, displayed)?)));
        Some(Extension {
            version,
            settings: settings.collect(),
        })
    }
}

/// Converts the value that `php -i` shows for a setting. Returns `None` if it is unset.
fn parse_setting(name: &str, displayed: &str) -> Option<Setting> {
    let value = match (name, displayed) {
        // An empty value of a switch is PHP's form of "off".
        ("autostart" | "require_endpoints", "no value") => "0",
        ("env_allow", "no value") => "",
        (_, "no value") => return None,
        _ => displayed,
    };
    Some(Setting {
        value: value.to_owned(),
        source: format!("cfgstore.{name} in php.ini"),
    })
}

/// The extension in a running process, which cannot be asked for its version.
pub(crate) enum LoadedExtension {
    /// This user may not look into the process.
    Hidden,
    Missing,
    /// Its file was replaced or removed.
    Replaced(String),
    Present,
}

impl LoadedExtension {
    pub fn inspect(process: &Process) -> LoadedExtension {
        let Some(files) = process.read_mapped_files() else {
            return LoadedExtension::Hidden;
        };
        let Some(path) = files.into_iter().find(|file| file.contains("/cfgstore.so")) else {
            return LoadedExtension::Missing;
        };
        match path.strip_suffix(" (deleted)") {
            Some(path) => LoadedExtension::Replaced(path.to_owned()),
            None => LoadedExtension::Present,
        }
    }
}
