//! The PHP extension: its settings on the command line, and its presence in running servers.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::external::{self, Runner, check_search_path, find_program};
use super::finding::{Check, Report, Server};
use super::program::{Program, Setting};
use crate::commands::doctor::service::status_number;
use crate::server_process::Process;

pub const ENABLE: &str =
    "install the extension, and run `phpenmod cfgstore` or add `extension=cfgstore.so` to php.ini";
pub const COMMAND_LINE: &str = "the extension of php";
pub const AS_ROOT: &str = "run `sudo cfgctl doctor`";

/// The extension as a PHP program loads it from php.ini.
pub struct Extension {
    pub version: String,
    pub settings: BTreeMap<String, Setting>,
}

impl Extension {
    /// Asks `php` or `php-fpm`. Returns `None` if it does not load the extension.
    pub fn of(php: &Path, runner: &Runner) -> Result<Option<Extension>, String> {
        Extension::with_options(php, &[], runner)
    }

    /// The same for a `php` with options such as `-d`.
    pub fn with_options(php: &Path, options: &[&str], runner: &Runner) -> Result<Option<Extension>, String> {
        check_search_path("PHPRC")?;
        check_search_path("PHP_INI_SCAN_DIR")?;
        // The option -i opens the store and runs a keyring's command, unless a setting is invalid. Each of the two
        // runs therefore spoils one setting, and shows the other.
        let ask = |spoiled| {
            runner
                .run(php, &[options, &["-d", spoiled, "-i"]].concat())
                .map(|info| Extension::parse(&info))
        };
        let Some(mut extension) = ask("cfgstore.endpoints=agent:")? else {
            return Ok(None);
        };
        let endpoints =
            ask("cfgstore.keyring=relative")?.and_then(|mut other| other.settings.remove("endpoints"));
        extension.settings.remove("endpoints");
        extension
            .settings
            .extend(endpoints.map(|setting| ("endpoints".to_owned(), setting)));
        Ok(Some(extension))
    }

    fn parse(info: &str) -> Option<Extension> {
        let section = info.split_once("\ncfgstore support => enabled\n")?.1;
        let version = section.lines().next()?.strip_prefix("Version => ")?.to_owned();
        let table = section.split_once("\nDirective => ")?.1.lines().skip(1);
        let rows = table.map_while(|line| {
            let (name, values) = line.strip_prefix("cfgstore.")?.split_once(" => ")?;
            Some((name, values.split_once(" => ")?.0))
        });
        // An empty value of a switch is PHP's form of "off".
        let settings = rows.filter_map(|(name, value)| {
            let value = match (name, value) {
                ("autostart" | "require_endpoints", "no value") => "0",
                ("env_allow", "no value") => "",
                (_, "no value") => return None,
                _ => value,
            };
            let source = format!("cfgstore.{name} in php.ini");
            Some((
                name.to_owned(),
                Setting {
                    value: value.to_owned(),
                    source,
                },
            ))
        });
        Some(Extension {
            version,
            settings: settings.collect(),
        })
    }
}

/// Examines the first `php` in `$PATH`, and returns it if it loads the extension.
pub fn command_line(runner: &Runner, report: &mut Report) -> Option<Program> {
    let Some(php) = find_program("php") else {
        report.ok(Check::Php, "php is not in $PATH".to_owned());
        return None;
    };
    match Extension::of(&php, runner) {
        Ok(Some(Extension { version, settings })) => {
            report.ok(Check::Php, format!("{} loads the extension", php.display()));
            report.version(COMMAND_LINE, &version);
            return Some(Program {
                settings,
                ..Program::in_this_shell("php")
            });
        }
        Ok(None) => report.warning(
            Check::Php,
            format!("{} does not load the extension", php.display()),
            ENABLE,
        ),
        Err(why) => report.unexamined(Check::Php, why, external::REMEDY),
    }
    None
}

/// Returns the processes with a name that `is_wanted` accepts.
pub fn processes(is_wanted: impl Fn(&str) -> bool) -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| Process::find(entry.file_name().to_str()?.parse().ok()?));
    all.filter(|process| is_wanted(&process.name)).collect()
}

/// Returns the file of the extension in a running server, if this user may see that.
pub fn loaded_file(process: &Process) -> Option<Option<String>> {
    let maps = fs::read(format!("/proc/{}/maps", process.id)).ok()?;
    let maps = String::from_utf8_lossy(&maps);
    let mut files = maps.lines().filter_map(|line| Some(&line[line.find('/')?..]));
    Some(
        files
            .find(|file| file.contains("/cfgstore.so"))
            .map(str::to_owned),
    )
}

/// Returns whether a running server has loaded the extension, if this user may see that. It reports a replaced file.
pub fn has_loaded(process: &Process, name: &str, restart: &str, report: &mut Report) -> Option<bool> {
    let Some(file) = loaded_file(process)? else {
        return Some(false);
    };
    if let Some(file) = file.strip_suffix(" (deleted)") {
        let message = format!("{name} still runs an extension that was replaced or removed: {file}");
        report.warning(Check::Versions, message, restart);
    }
    Some(true)
}

/// Reports on Apache if it has loaded the extension. Its PHP cannot be asked for its settings.
pub fn examine_apache(report: &mut Report) {
    let servers = processes(|name| matches!(name, "apache2" | "httpd"));
    let is_worker = |process: &Process| {
        let parent = status_number(process, "PPid:");
        servers.iter().any(|other| Some(other.id) == parent)
    };
    for server in servers.iter().filter(|process| !is_worker(process)) {
        if fs::read_to_string(format!("/proc/{}/maps", server.id)).is_ok_and(|it| it.contains("/libphp")) {
            report.servers.push(Server {
                process: server.clone(),
                pools: Default::default(),
            });
        }
        let name = format!("Apache (process {})", server.id);
        match has_loaded(server, &name, &super::service::restart(server), report) {
            Some(false) => {}
            Some(true) => report.unexamined(
                Check::Php,
                format!("{name} has loaded the extension, but only a script can see its settings"),
                "compare the section cfgstore of phpinfo() in a page with the stores above",
            ),
            None => report.unexamined(Check::Php, format!("{name} belongs to another user"), AS_ROOT),
        }
    }
}
