//! Finds out whether a PHP has cfgstore's extension. An installed program is asked with `-i`, which also shows the
//! version and the settings. For a running process, only the files in its memory tell.

use std::collections::BTreeMap;
use std::path::Path;

use cfgstore_write_warnings::is_version_at_least;

use super::program::Setting;
use crate::access::{LaunchError, Launcher, Process, SiteReader, check_search_path};

/// The largest file of the extension that is searched. A build with debugging information needs this much.
const MAX_LIBRARY_BYTES: usize = 512 << 20;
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

/// Returns whether an extension of this version has the features of 0.5: it obeys a link's `tool:NAME` and
/// `cache-config`, and finds the mirror of a site's user. A *link* gives an environment's variables to the scripts in a
/// directory, and a *mirror* is a copy of the store in shared memory.
pub fn is_at_least_0_5(version: &str) -> bool {
    is_version_at_least(version, [0, 5])
}

/// The extension in a running process, which cannot be asked for its version.
pub(crate) enum LoadedExtension {
    /// This user may not look into the process.
    Hidden,
    Missing,
    /// Its file was replaced or removed.
    Replaced(String),
    File(Library),
}

/// The file of the extension that a process has loaded.
pub(crate) struct Library {
    path: String,
    /// The process has chosen the path, so it is read with the rights of this user.
    user: u32,
}

impl LoadedExtension {
    pub fn inspect(process: &Process) -> LoadedExtension {
        let Some((files, user)) = process.read_mapped_files().zip(process.user()) else {
            return LoadedExtension::Hidden;
        };
        let Some(path) = files.into_iter().find(|file| file.contains("/cfgstore.so")) else {
            return LoadedExtension::Missing;
        };
        match path.strip_suffix(" (deleted)") {
            Some(path) => LoadedExtension::Replaced(path.to_owned()),
            None => LoadedExtension::File(Library { path, user }),
        }
    }
}

impl Library {
    /// Returns whether the file's bytes contain `name`, or `None` if it cannot be read. This serves as a check of the
    /// version: a name that came with 0.5 is missing from every older file.
    pub fn contains(&self, name: &str) -> Option<bool> {
        let content = SiteReader::read_as_user(self.user, Path::new(&self.path), MAX_LIBRARY_BYTES).ok()?;
        Some(memchr::memmem::find(&content, name.as_bytes()).is_some())
    }
}
