//! Examines the store of one program, in a process that has the user and the environment of that program.

use std::io;
use std::path::Path;

use cfgstore_client::{Address, Options, RequireEndpoints, Selection};
use cfgstore_os::effective_user_id;
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::finding::{Check, Report, Store};
use super::php::AS_ROOT;
use super::program::{HIDDEN_PASSWORD, Program};
use super::{cluster, environment, files, host_server};
use crate::arguments::Connection;
use crate::clients::with_host_settings;
use crate::failure::Failure;
use crate::time::seconds;
use crate::views::host_server::HostServer;

/// Examines the program that standard input describes.
pub async fn run(connection: &Connection) -> Result<Report, Failure> {
    let program: Program = serde_json::from_reader(io::stdin().lock())
        .map_err(|_| Failure::invalid("--probe is for cfgctl's own use: leave it out".to_owned()))?;
    let read_by_master = program.has_root_master.then(Selection::of_host);
    let other_user = program
        .account
        .as_ref()
        .filter(|account| account.uid != effective_user_id());
    let is_its_user = other_user.is_none_or(|account| account.assume().is_ok());
    if !is_its_user && effective_user_id() == 0 {
        let (message, mut report) = (
            format!("root cannot become the user of {}", program.name),
            Report::default(),
        );
        report.unexamined(Check::Store, message, "run `cfgctl doctor` as that user");
        return Ok(report);
    }
    let options = program.options(read_by_master.unwrap_or_else(Selection::of_host));
    if !program.trials.is_empty() {
        let (call_timeout, mut report) = (seconds(connection.timeout), Report::default());
        if is_its_user {
            let options = options.map(|it| Options { call_timeout, ..it });
            report.verdicts = program
                .trials
                .iter()
                .map(|it| it.run(&program, options.clone()))
                .collect();
        }
        return Ok(report);
    }
    Ok(examine(
        program,
        connection,
        options.map_err(|error| error.message),
        is_its_user,
    )
    .await)
}

/// Returns the options that any other command would use. It may ask for a password.
pub fn options_of_cfgctl(connection: &Connection) -> Result<Options, String> {
    with_host_settings(connection.clone())
        .and_then(|connection| crate::clients::options(&connection, !connection.no_start))
        .map_err(|failure| failure.message().to_owned())
}

/// Examines the store of a program. Without the user of that program, it only names the store.
pub async fn examine(
    program: Program,
    connection: &Connection,
    options: Result<Options, String>,
    is_its_user: bool,
) -> Report {
    let (name, mut report) = (&program.name, Report::default());
    let mut options = match options {
        Ok(options) => options,
        Err(why) => {
            report.problem(
                Check::Store,
                format!("{name} has no store: {why}"),
                "correct that setting",
            );
            return report;
        }
    };
    options.call_timeout = seconds(connection.timeout);
    let store = store_name(&options);
    report.ok(
        Check::Store,
        format!("{name} uses {store}, by {}", program.reason(connection, &options)),
    );

    if options.address == Address::Embedded
        && !program.is_cfgctl()
        && options.require_endpoints.max(RequireEndpoints::of_environment()) != RequireEndpoints::Off
        && !options.host_paths().is_networked()
        && Selection::of_host().is_ok_and(|it| !it.endpoints.is_empty())
    {
        let message =
            format!("{name} has its own data directory, so it ignores the endpoints in the settings file");
        let remedy =
            "remove that setting, or set CFGSTORE_REQUIRE_ENDPOINTS=0 if a private store is intended";
        report.warning(Check::Store, message, remedy);
    }

    let mut cluster_id = None;
    if !is_its_user {
        let message = format!("only root or its own user can examine the files and the server of {name}");
        report.unexamined(Check::Permissions, message, AS_ROOT);
    } else if program.needs_no_access
        && access(host_server::paths(&options).socket(), Access::WRITE_OK) == Err(Errno::ACCESS)
    {
        report.ok(
            Check::Permissions,
            format!("{name} has no access to the store, and no link names its user"),
        );
    } else if check_visible(&program, &options, &mut report) {
        let keyring = if program.is_cfgctl() {
            connection.keyring.as_deref()
        } else {
            program.setting("keyring").map(AsRef::as_ref)
        };
        files::examine_keyring(name, keyring, &mut report);
        if files::examine_credentials(name, &options, &mut report) {
            let is_running = host_server::examine(&program, &options, &mut report).await;
            if program.setting("password") == Some(HIDDEN_PASSWORD) {
                let message = format!("php.ini hides the password of {name}, so its login cannot be tried");
                report.unexamined(Check::Cluster, message, "use cfgstore.password_file");
            } else if is_running || matches!(options.address, Address::Members(_) | Address::Agent(_)) {
                cluster_id = cluster::examine(name, &store, options.clone(), &mut report).await;
            }
            if is_running && program.is_cfgctl() {
                report.local_server = HostServer::of(&options).await;
            }
            if is_running {
                files::examine_sealed(&program, keyring, &options, &mut report).await;
            }
        }
    }
    environment::examine(&program, cluster_id.map(|_| options), &mut report).await;
    report.stores.push(Store {
        program: program.name,
        name: store,
        cluster_id: cluster_id.filter(|id| *id != 0),
    });
    report
}

/// Returns the same name for the forms of an address that certainly lead to one store.
fn store_name(options: &Options) -> String {
    let in_dir = |dir: &Path| {
        let dir = dir
            .canonicalize()
            .or_else(|_| std::path::absolute(dir))
            .unwrap_or_else(|_| dir.to_owned());
        format!("the store in {}", dir.display())
    };
    match (&options.address, host_server::paths(options)) {
        (Address::Embedded, paths) => in_dir(paths.data_dir()),
        (Address::Unix(socket), paths) if *socket == paths.socket() => in_dir(paths.data_dir()),
        (address, _) => {
            let mut urls = address.urls();
            urls.sort_unstable();
            format!("the store at {}", urls.join(","))
        }
    }
}

/// Returns whether the program sees the same data directory as this process.
fn check_visible(program: &Program, options: &Options, report: &mut Report) -> bool {
    let paths = host_server::paths(options);
    let private = program
        .private_dirs
        .iter()
        .find(|dir| paths.data_dir().starts_with(dir));
    if let Some(dir) = private {
        report.problem(
            Check::Service,
            format!(
                "{} has its own {} because of PrivateTmp, so no other program sees its {}, and a restart deletes it",
                program.name,
                dir.display(),
                paths.data_dir().display()
            ),
            "use a data directory elsewhere, such as /var/lib/cfgstore",
        );
    }
    private.is_none()
}
