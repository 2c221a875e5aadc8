//! `cfgctl doctor`: examines this host, and starts and changes nothing.
//!
//! The command first collects the settings of cfgctl, PHP and Python. It then examines the store of each one in a
//! [probe](cfgstore_site::php::probe): a process with that program's user and environment, which may hang without
//! stopping the rest. The probe for cfgctl itself is only a thread.

mod cluster;
mod copies;
mod environment;
mod files;
mod flags;
mod hidden_fields;
mod host_server;
mod plain_history;
mod prefix_rules;
mod probe;
mod python;
mod report;
mod search;
mod service;
mod sites;
mod start;
mod versions;
mod wording;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use cfgstore_client::Options;
use cfgstore_site::access::{Launcher, spawn_with_result};
use cfgstore_site::link::mark_pools_without_links;
use cfgstore_site::php::probe::{probe_launcher, probe_programs};
use cfgstore_site::php::{HostPhp, PhpScope, StoreProgram};
use cfgstore_vocabulary::Topic;

use crate::arguments::{Connection, DoctorCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::progress::Progress;
use crate::time::seconds;
use report::{ProgramStore, Report};

pub async fn run(
    connection: &Connection,
    command: DoctorCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let DoctorCommand::Doctor { probe } = command;
    if probe {
        probe::run(connection, output).await?;
        return Ok(ExitCode::SUCCESS);
    }

    // `options` are the settings with which cfgctl connects to its store. On a terminal, finding them may prompt for a
    // password, which must happen before the spinner starts and without a time limit. Without a terminal, `options` is
    // `None`, and the probe finds them within its time limit.
    let options = io::stdin()
        .is_terminal()
        .then(|| probe::cfgctl_options(connection));
    let progress = Progress::spinner(output, "Examining this host");
    let report = examine_host(connection, options);
    drop(progress);
    report.print(output)
}

/// Runs all checks. `options` is `Some(Ok(_))` with cfgctl's connection options, `Some(Err(_))` with the reason why
/// they are invalid, or `None` if the probe must still find them.
fn examine_host(connection: &Connection, options: Option<Result<Options, String>>) -> Report {
    let timeout = seconds(connection.timeout);
    let mut report = Report::default();
    let php = find_programs(timeout, &mut report);

    // The probe for cfgctl runs in a thread while the others run as processes, and all share one time limit.
    let started_at = Instant::now();
    let (cfgctl_options_rx, cfgctl_report_rx) = spawn_cfgctl_probe(connection.clone(), options);
    let program_reports = run_probes(&php.programs, timeout);
    let time_left = probe_launcher(timeout)
        .output_timeout()
        .saturating_sub(started_at.elapsed());
    let answer = cfgctl_report_rx.recv_timeout(time_left);
    let answer = answer.unwrap_or_else(|_| Err("did not finish in time".to_owned()));
    let mut cfgctl_report = answer.unwrap_or_else(|reason| probe_failure_report("cfgctl", &reason));

    if let Some(server) = &cfgctl_report.local_server.take() {
        sites::examine_secret_exposure(server, &php, &mut cfgctl_report);
    }
    report.extend(cfgctl_report);
    for other in program_reports {
        report.extend(other);
    }

    // The remaining checks concern the host as a whole.
    let cfgctl_options = cfgctl_options_rx.try_recv().ok();
    sites::examine_web_users(&php, cfgctl_options.as_ref(), &mut report);
    sites::examine_links(&php, cfgctl_options.as_ref(), timeout, &mut report);
    sites::examine_config_caches(&php, &mut report);
    compare_stores(&mut report);
    versions::compare_versions(&mut report);
    report
}

/// Finds the host's PHP programs, and adds Python to them if it has the module. It also reports their versions.
fn find_programs(timeout: Duration, report: &mut Report) -> HostPhp {
    let launcher = Launcher::new(timeout);
    let everything = PhpScope {
        command_line: true,
        servers: true,
    };
    let mut php = HostPhp::examine(everything, &launcher);

    for finding in &php.findings {
        report.add(finding.to_finding());
    }
    let cli_versions = php.version.iter().map(|version| ("php", version));
    let server_versions = php
        .server_versions
        .iter()
        .map(|(name, version)| (name.as_str(), version));
    for (program, version) in cli_versions.chain(server_versions) {
        report.record_version(&format!("the extension of {program}"), version);
    }

    php.programs
        .extend(python::find_python_with_module(&launcher, report));
    mark_pools_without_links(&mut php.programs);
    versions::examine_installed_servers(&php.programs, &launcher, report);
    php
}

/// Starts the probe for cfgctl. Returns receivers for its options, if they are valid, and for its report.
fn spawn_cfgctl_probe(
    connection: Connection,
    options: Option<Result<Options, String>>,
) -> (Receiver<Options>, Receiver<Result<Report, String>>) {
    let (sender, receiver) = mpsc::channel();
    let report = spawn_with_result(move || {
        let options = options.unwrap_or_else(|| probe::cfgctl_options(&connection));
        if let Ok(options) = &options {
            let _ = sender.send(options.clone());
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot be started: {error}"))?;
        let is_its_user = true;
        Ok(runtime.block_on(probe::examine_program(
            StoreProgram::cfgctl(),
            &connection,
            options,
            is_its_user,
        )))
    });
    (receiver, report)
}

/// Runs a probe for each program, and returns their reports in the same order.
fn run_probes(programs: &[StoreProgram], timeout: Duration) -> Vec<Report> {
    let mut reports = Vec::new();
    for (program, answer) in programs.iter().zip(probe_programs(programs, timeout)) {
        let mut report =
            answer.unwrap_or_else(|reason| probe_failure_report(&program.name, &reason.to_string()));
        // If another user has chosen this program's settings, that user could plant commands in the report's advice.
        if program.has_untrusted_variables() && program.uid() != Some(cfgstore_os::effective_user_id()) {
            report.strip_remedies(&program.name);
        }
        reports.push(report);
    }
    reports
}

fn probe_failure_report(program: &str, reason: &str) -> Report {
    let mut report = Report::default();
    report.add(Topic::Store.problem(
        "probe_failed",
        format!("the examination of {program} {reason}"),
        "check that its settings name regular files, on file systems that respond",
    ));
    report
}

/// Warns if the programs use different stores.
fn compare_stores(report: &mut Report) {
    // Different addresses can lead to one cluster.
    let is_same = |one: &ProgramStore, other: &ProgramStore| {
        one.name == other.name || (one.cluster_id.is_some() && one.cluster_id == other.cluster_id)
    };
    let mut groups: Vec<Vec<&ProgramStore>> = Vec::new();
    for store in &report.stores {
        match groups
            .iter_mut()
            .find(|group| group.iter().any(|known| is_same(known, store)))
        {
            Some(group) => group.push(store),
            None => groups.push(vec![store]),
        }
    }

    if groups.len() > 1 {
        let describe = |group: &Vec<&ProgramStore>| {
            let programs: Vec<&str> = group.iter().map(|store| store.program.as_str()).collect();
            format!("{} ({})", group[0].name, programs.join(", "))
        };
        let stores: Vec<String> = groups.iter().map(describe).collect();
        let message = format!("the programs use different stores: {}", stores.join("; "));
        let remedy = "if they should share one, name it in /etc/cfgstore/client.conf, remove their own settings \
            for it, and reload php-fpm";
        report.add(Topic::Store.warning("different_stores", message, remedy));
    }
}
