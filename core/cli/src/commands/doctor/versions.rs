//! The part of `cfgctl doctor` that checks whether all parts of cfgstore, such as the servers and the PHP extension, have
//! the same version.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_client::autostart::find_binary;

use super::report::Report;
use cfgstore_site::access::Launcher;
use cfgstore_site::php::StoreProgram;
use cfgstore_site::wording::QUERY_FAILED_HINT;
use cfgstore_vocabulary::Topic;

const REINSTALL_REMEDY: &str = "install one version of all parts, and then restart the servers and php-fpm";

/// Asks each cfgstored that a program would start for its version. Only cfgstored and cfgctl also name their commit, so
/// only their commits are compared.
pub fn examine_installed_servers(programs: &[StoreProgram], launcher: &Launcher, report: &mut Report) {
    let cfgctl_build = cfgstore_process::version!();
    report.record_version("cfgctl", cfgstore_client::VERSION);
    let settings = programs.iter().map(|program| program.setting("cfgstored"));
    // The final `None` adds the binary that is found without a setting.
    let servers = settings
        .chain([None])
        .flat_map(|path| find_binary(path.map(Path::new)));
    for server in servers.collect::<BTreeSet<_>>() {
        let name = server.display().to_string();
        // Any user can name a program in a php-fpm pool's settings. A wrapper script might ignore --version and start
        // the server, so only a file named cfgstored is run.
        if !server.ends_with("cfgstored") {
            let message = format!("{name} is not run, because its name is not cfgstored");
            report.add(Topic::Versions.unexamined(
                "server_not_run",
                message,
                "compare its version with `cfgctl --version`",
            ));
            continue;
        }
        let text = match launcher.run_installed(&server, &["--version"]) {
            Ok(text) => text,
            Err(error) => {
                report.add(Topic::Versions.unexamined("query_failed", error.to_string(), QUERY_FAILED_HINT));
                continue;
            }
        };

        // The output is `cfgstored VERSION (COMMIT)`, and the build is all that follows the name.
        let line = text.lines().next().and_then(|line| line.split_once(' '));
        let build = line.map_or("unknown", |(_, build)| build);
        let version = build.split_once(' ').map_or(build, |(version, _)| version);
        report.record_version(&name, version);

        let has_commit = |build: &str| build.ends_with(')') && !build.ends_with("(unknown commit)");
        if version == cfgstore_client::VERSION
            && build != cfgctl_build
            && has_commit(build)
            && has_commit(cfgctl_build)
        {
            let message = format!("the commits differ: {name} is {build}, and cfgctl is {cfgctl_build}");
            report.add(Topic::Versions.warning("commits_differ", message, REINSTALL_REMEDY));
        }
    }
}

/// Reports whether all versions in the report are the same.
pub fn compare_versions(report: &mut Report) {
    let mut parts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (part, version) in &report.versions {
        parts.entry(version).or_default().push(part);
    }
    let describe = |(version, parts): (&&str, &Vec<&str>)| format!("{version} ({})", parts.join(", "));
    let versions: Vec<String> = parts.iter().map(describe).collect();
    match &versions[..] {
        [version] => {
            report.add(Topic::Versions.ok("same_version", format!("all parts have version {version}")))
        }
        _ => report.add(Topic::Versions.warning(
            "versions_differ",
            format!("the versions differ: {}", versions.join("; ")),
            REINSTALL_REMEDY,
        )),
    }
}
