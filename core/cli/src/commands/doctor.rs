//! `cfgctl doctor`: examines this host, and starts and changes nothing.
//!
//! The command first collects the settings of cfgctl, PHP and Python. For PHP and Python, it then runs itself as a
//! *probe*, with the user and the environment of that program. The client's own rules therefore choose the store, the
//! kernel decides on permissions, and a probe that hangs can be killed. The probe for cfgctl is a thread.

mod cluster;
mod config_cache;
mod environment;
#[path = "../../../site/src/access/launcher.rs"]
mod external;
mod files;
mod finding;
#[path = "../../../site/src/php/fpm.rs"]
mod fpm;
mod host_server;
#[path = "../../../site/src/link/check.rs"]
mod links;
#[path = "../../../site/src/php/extension.rs"]
mod php;
#[path = "../../../site/src/php/pools.rs"]
mod pools;
mod probe;
#[path = "../../../site/src/php/program.rs"]
mod program;
mod python;
#[path = "../../../site/src/php/script.rs"]
mod script;
#[path = "../../../site/src/php/runtime.rs"]
mod servers;
mod service;
mod site_users;
mod start;
#[path = "../../../site/src/link/trial.rs"]
mod trial;
mod versions;

use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant};

use cfgstore_client::{Options, join_token};

use crate::arguments::{Connection, DoctorCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::progress::Progress;
use crate::time::seconds;
use crate::views::links::Examiner;
use external::{Runner, thread_with_result};
use finding::{Check, Report, Store};
use program::Program;

/// A probe makes at most this many calls one after another, each within --timeout.
const CALLS_PER_PROBE: u32 = 8;
/// The time that a process gets in addition to --timeout, to start on a busy host.
const START_TIME: Duration = Duration::from_secs(10);
const PARALLEL_PROBES: usize = 16;

pub const EXAMINER: Examiner = Examiner {
    links: links::examine_new,
    command_line: servers::command_line,
    servers: servers::running,
    run: script::run,
};

pub async fn run(
    connection: &Connection,
    command: DoctorCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let DoctorCommand::Doctor { probe } = command;
    if probe {
        output.json(&probe::run(connection).await?)?;
        return Ok(ExitCode::SUCCESS);
    }
    // A prompt for the password must come before the spinner, and has no time limit.
    let options = io::stdin()
        .is_terminal()
        .then(|| probe::options_of_cfgctl(connection));
    let progress = Progress::spinner(output, "Examining this host");
    let report = examine(connection, options);
    drop(progress);
    report.print(output)
}

fn examine(connection: &Connection, options: Option<Result<Options, String>>) -> Report {
    let timeout = seconds(connection.timeout);
    let runner = Runner::new(timeout.saturating_add(START_TIME));
    let mut report = Report::default();
    let mut programs = Vec::from_iter(php::command_line(&runner, &mut report));
    programs.extend(fpm::pools(&runner, &mut report));
    php::examine_apache(&mut report);
    programs.extend(python::module(&runner, &mut report));
    site_users::mark_other_pools(&mut programs);
    versions::examine_installed(&programs, &runner, &mut report);

    let connection = connection.clone();
    let (tell_options, told_options) = std::sync::mpsc::channel();
    let own = thread_with_result(move || {
        let options = options.unwrap_or_else(|| probe::options_of_cfgctl(&connection));
        let _ = tell_options.send(options.clone().ok());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot be started: {error}"))?;
        Ok(runtime.block_on(probe::examine(Program::cfgctl(), &connection, options, true)))
    });
    let began = Instant::now();
    let others = run_probes(&programs, timeout);
    let answer = own.recv_timeout(probe_limit(timeout).saturating_sub(began.elapsed()));
    let answer = answer.unwrap_or_else(|_| Err("did not finish in time".to_owned()));
    let mut own = answer.unwrap_or_else(|why| failed_probe("cfgctl", &why));
    if let Some(server) = &own.local_server.take() {
        site_users::examine(server, &programs, &mut own);
    }
    report.extend(own);
    others.into_iter().for_each(|other| report.extend(other));
    links::examine_all(
        &programs,
        told_options.try_recv().ok().flatten().as_ref(),
        timeout,
        &mut report,
    );
    config_cache::examine(&programs, &mut report);
    compare_stores(&mut report);
    versions::compare(&mut report);
    report
}

fn probe_limit(timeout: Duration) -> Duration {
    timeout.saturating_mul(CALLS_PER_PROBE).saturating_add(START_TIME)
}

fn run_probes(programs: &[Program], timeout: Duration) -> Vec<Report> {
    let mut reports = Vec::new();
    for programs in programs.chunks(PARALLEL_PROBES) {
        thread::scope(|scope| {
            let start = |program| scope.spawn(move || run_probe(program, timeout));
            for probe in programs.iter().map(start).collect::<Vec<_>>() {
                reports.push(probe.join().expect("running a probe does not panic"));
            }
        });
    }
    reports
}

fn run_probe(program: &Program, timeout: Duration) -> Report {
    let mut command = Command::new("/proc/self/exe");
    command.args([
        "doctor",
        "--probe",
        "--timeout",
        &timeout.as_secs_f64().to_string(),
    ]);
    command.env_clear().envs(program.environment.iter().flatten());
    if let Some(pool) = &program.pool {
        // php-fpm hides its environment, which in a container is also this one. A probe never joins.
        command.envs(join_token::is_set().then_some((join_token::VARIABLE, "hidden")));
        // The server and the client find the access rule of a pool by this title.
        command.arg0(format!("php-fpm: pool {pool}")).current_dir("/");
    }
    let input = serde_json::to_vec(program).expect("a program consists of strings and numbers");
    let answer = external::output_of(&mut command, input, probe_limit(timeout));
    let report = answer.and_then(|json| serde_json::from_str(&json).map_err(|_| "gave no report".to_owned()));
    report.unwrap_or_else(|why| failed_probe(&program.name, &why))
}

fn failed_probe(program: &str, why: &str) -> Report {
    let mut report = Report::default();
    report.problem(
        Check::Store,
        format!("the examination of {program} {why}"),
        "check that its settings name regular files, on file systems that respond",
    );
    report
}

fn compare_stores(report: &mut Report) {
    // Different addresses can lead to one cluster.
    let is_same = |one: &Store, other: &Store| {
        one.name == other.name || (one.cluster_id.is_some() && one.cluster_id == other.cluster_id)
    };
    let mut groups: Vec<Vec<&Store>> = Vec::new();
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
        let describe = |group: &Vec<&Store>| {
            let programs: Vec<&str> = group.iter().map(|store| store.program.as_str()).collect();
            format!("{} ({})", group[0].name, programs.join(", "))
        };
        let stores: Vec<String> = groups.iter().map(describe).collect();
        report.warning(
            Check::Store,
            format!("the programs use different stores: {}", stores.join("; ")),
            "if they should share one, name it in /etc/cfgstore/client.conf, remove their own settings for it, and \
             reload php-fpm",
        );
    }
}
