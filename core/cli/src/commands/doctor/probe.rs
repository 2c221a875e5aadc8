//! The probe of `cfgctl doctor`, which examines the store of one program, such as a php-fpm pool.
//!
//! A program's access depends on its unix user and its environment variables. So doctor starts `cfgctl doctor --probe`
//! for each program. That process takes on the program's user and variables, and answers with a report in JSON.

use std::path::Path;
use std::{env, io};

use cfgstore_client::{Address, Client, Options, RequireEndpoints, Selection, cause};
use cfgstore_site::link::ProbeRequest;
use cfgstore_site::php::probe::{Impersonation, impersonate};
use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::report::{ProgramStore, Report};
use super::wording::probe::ProbeFinding;
use super::{
    cluster, copies, environment, files, flags, hidden_fields, host_server, plain_history, prefix_rules,
};
use crate::arguments::Connection;
use crate::clients::apply_host_settings;
use crate::failure::Failure;
use crate::output::Output;
use crate::time::seconds;
use cfgstore_site::host_server::HostServer;
use cfgstore_site::php::{HIDDEN_PASSWORD, StoreProgram};
use cfgstore_vocabulary::Topic;

/// Runs as the probe: reads a request from standard input, and prints the report on its program.
///
/// A request with *trials* instead asks whether the program gets the variables of some links.
pub async fn run(connection: &Connection, output: &mut Output) -> Result<(), Failure> {
    let request: ProbeRequest = serde_json::from_reader(io::stdin().lock()).map_err(|_| {
        Failure::invalid(cause!("--probe is for cfgctl's own use").hint_after(": ", "leave it out"))
    })?;
    // Take on the program's user and variables. The result is `None` if root cannot become that user, or if the
    // variables cannot be set.
    let imitation = impersonate(&request.program);

    if request.has_trials() {
        // The results stay empty if the probe could not become the program's user.
        let mut results = Vec::new();
        if let Some(imitation) = imitation.filter(|imitation| imitation.is_its_user) {
            let call_timeout = seconds(connection.timeout);
            results = request.try_links(&imitation.options.map(|options| Options {
                call_timeout,
                ..options
            }));
        }
        return Ok(output.json(&results)?);
    }

    let mut report = Report::default();
    match imitation {
        Some(Impersonation { is_its_user, options }) => {
            let options = options.map_err(|error| error.message);
            report = examine_program(request.program, connection, options, is_its_user).await;
        }
        None => {
            let message = format!("root cannot become the user of {}", request.program.name);
            report.add(Topic::Store.unexamined(
                "user_unavailable",
                message,
                "run `cfgctl doctor` as that user",
            ));
        }
    }
    Ok(output.json(&report)?)
}

/// Returns the options that any other command would use. It may ask for a password.
pub fn cfgctl_options(connection: &Connection) -> Result<Options, String> {
    apply_host_settings(connection.clone())
        .and_then(|connection| crate::clients::options_to_examine(&connection, !connection.no_start))
        .map_err(|failure| failure.message().to_owned())
}

/// Examines the store of a program. `options` are the program's, or the reason why it has none. Unless this process
/// runs as the program's user (`is_its_user`), the report only names the store.
pub async fn examine_program(
    program: StoreProgram,
    connection: &Connection,
    options: Result<Options, String>,
    is_its_user: bool,
) -> Report {
    let name = &program.name;
    let mut report = Report::default();
    let mut options = match options {
        Ok(options) => options,
        Err(reason) => {
            report.add(Topic::Store.problem(
                "no_store",
                format!("{name} has no store: {reason}"),
                "correct that setting",
            ));
            return report;
        }
    };
    options.call_timeout = seconds(connection.timeout);
    let store = store_name(&options);
    report.add(Topic::Store.ok(
        "store_chosen",
        format!(
            "{name} uses {store}, by {}",
            store_setting_name(&program, connection, &options)
        ),
    ));

    if ignores_host_endpoints(&program, &options) {
        ProbeFinding::IgnoresHostEndpoints { name }.add_to(&mut report);
    }

    // A host can be set up to admit only the unix users that its links name. If no link needs this program and the
    // socket is closed to it, the refusal is intended.
    let is_refused_on_purpose = || {
        program.needs_no_access
            && access(host_server::server_paths(&options).socket(), Access::WRITE_OK) == Err(Errno::ACCESS)
    };
    let mut cluster_id = None;
    if !is_its_user {
        ProbeFinding::NeedsRoot { name }.add_to(&mut report);
    } else if is_refused_on_purpose() {
        ProbeFinding::RefusedOnPurpose { name }.add_to(&mut report);
    } else if check_data_dir_is_shared(&program, &options, &mut report) {
        cluster_id = examine_access(&program, connection, &options, &store, &mut report).await;
    }

    let has_answered = cluster_id.is_some();
    if has_answered
        && program.is_cfgctl()
        && let Some(client) = direct_client(&options)
    {
        flags::examine_flags(&client, &mut report).await;
        prefix_rules::examine_rules(&client, &mut report).await;
        copies::examine_copies(&client, &mut report).await;
    }
    environment::examine_variables(&program, has_answered.then_some(options), &mut report).await;
    report.stores.push(ProgramStore {
        program: program.name,
        name: store,
        cluster_id: cluster_id.filter(|id| *id != 0),
    });
    report
}

/// Returns whether a program uses a private store, probably by mistake, although the host's settings name a cluster.
fn ignores_host_endpoints(program: &StoreProgram, options: &Options) -> bool {
    let is_intended =
        || options.require_endpoints.max(RequireEndpoints::of_environment()) == RequireEndpoints::Off;
    // `Embedded` means that the program uses the store in its data directory, and names no endpoints.
    options.address == Address::Embedded
        && !program.is_cfgctl()
        && !is_intended()
        && !options.host_paths().is_networked()
        && Selection::of_host().is_ok_and(|selection| !selection.endpoints.is_empty())
}

/// Examines each step from a program to its store: its files, this host's server, and the cluster. Returns `None` if
/// the cluster does not answer or is not asked, and otherwise its id, which is 0 if the answers lack it.
async fn examine_access(
    program: &StoreProgram,
    connection: &Connection,
    options: &Options,
    store: &str,
    report: &mut Report,
) -> Option<u64> {
    let name = &program.name;
    let keyring = if program.is_cfgctl() {
        connection.keyring.as_deref()
    } else {
        program.setting("keyring").map(AsRef::as_ref)
    };
    files::examine_keyring(name, keyring, report);
    if !files::examine_credentials(name, options, report) {
        return None;
    }

    let is_running = host_server::examine_server(program, options, report).await;
    let mut cluster_id = None;
    if program.setting("password") == Some(HIDDEN_PASSWORD) {
        ProbeFinding::PasswordHidden { name }.add_to(report);
    } else if is_running || matches!(options.address, Address::Members(_) | Address::Agent(_)) {
        cluster_id = cluster::examine_cluster(name, store, options.clone(), report).await;
    }

    if cluster_id.is_some() && program.is_cfgctl() {
        hidden_fields::examine_hidden_fields(connection, options, report).await;
        plain_history::examine_plain_history(options, report).await;
    }
    if is_running && program.is_cfgctl() {
        report.local_server = HostServer::discover(options).await;
    }
    if is_running {
        files::examine_sealed_values(program, keyring, options, report).await;
    }
    cluster_id
}

/// Names the setting that has chosen a program's store.
fn store_setting_name(program: &StoreProgram, connection: &Connection, options: &Options) -> String {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let php_setting = ["endpoints", "data_dir"]
        .into_iter()
        .find(|name| program.setting(name).is_some());
    if let Some(name) = php_setting {
        program.settings[name].source.clone()
    } else if program.is_cfgctl() && !connection.endpoints.trim().is_empty() {
        let is_variable = variable("CFGSTORE_ENDPOINTS").as_ref() == Some(&connection.endpoints);
        let setting = if is_variable {
            "$CFGSTORE_ENDPOINTS"
        } else {
            "--endpoints"
        };
        setting.to_owned()
    } else if connection.data_dir.is_some() {
        "--data-dir".to_owned()
    } else if options
        .address
        .urls()
        .concat()
        .contains(cfgstore_client::container::PREFIX)
    {
        "the container's entrypoint".to_owned()
    } else if variable("CFGSTORE_DATA_DIR").is_some() {
        "$CFGSTORE_DATA_DIR".to_owned()
    } else if options.data_dir.is_some() || options.address != Address::Embedded {
        variable("CFGSTORE_CONFIG").unwrap_or_else(|| "/etc/cfgstore/client.conf".to_owned())
    } else {
        "default".to_owned()
    }
}

/// Names a store for the report. Addresses that certainly lead to one store get the same name.
fn store_name(options: &Options) -> String {
    let in_dir = |dir: &Path| {
        let dir = dir
            .canonicalize()
            .or_else(|_| std::path::absolute(dir))
            .unwrap_or_else(|_| dir.to_owned());
        format!("the store in {}", dir.display())
    };
    match (&options.address, host_server::server_paths(options)) {
        (Address::Embedded, paths) => in_dir(paths.data_dir()),
        (Address::Unix(socket), paths) if *socket == paths.socket() => in_dir(paths.data_dir()),
        (address, _) => {
            let mut urls = address.urls();
            urls.sort_unstable();
            format!("the store at {}", urls.join(","))
        }
    }
}

/// Returns whether the program sees the same data directory as this process, and reports a problem if it does not.
fn check_data_dir_is_shared(program: &StoreProgram, options: &Options, report: &mut Report) -> bool {
    let paths = host_server::server_paths(options);
    let private_dir = program
        .private_dirs
        .iter()
        .find(|dir| paths.data_dir().starts_with(dir));
    if let Some(dir) = private_dir {
        ProbeFinding::DataDirInPrivateTmp {
            name: &program.name,
            dir,
            data_dir: paths.data_dir(),
        }
        .add_to(report);
    }
    private_dir.is_none()
}

/// Returns a client that starts nothing. An agent's address would need a local agent, so it asks the members directly.
fn direct_client(options: &Options) -> Option<Client> {
    let mut options = options.clone();
    options.autostart = false;
    if let Address::Agent(members) = options.address {
        options.address = Address::Members(members);
    }
    Client::new(options).ok()
}
