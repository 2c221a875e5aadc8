//! Finds the web servers' users in the administrators' group, and takes them out of it.
//!
//! A running process keeps its groups. So a user has left the group only once its workers have been replaced too.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cfgstore_client::host;
use cfgstore_links::web_users::{GROUP, USUAL_NAMES};
use cfgstore_os::{User, group_id};
use rustix::process::{Pid, Signal, kill_process};

use super::exposure::{WebServer, is_group_member};
use crate::access::{CommandSpec, LaunchError, Launcher, Process, find_program};

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The programs that this module runs need no other directories.
const SYSTEM_PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// A user who has the group [`GROUP`].
pub struct GroupUser {
    pub name: String,
    /// Whether the user database has it in the group. Otherwise only its `programs` still have the group.
    pub is_member: bool,
    /// Its running processes that have the group.
    pub programs: Vec<Process>,
}

/// Returns the users of web servers and of php-fpm's pools who have the group. `pool_users` come from php-fpm's
/// settings, because an idle pool may have no process.
pub fn find_web_users_in_group(pool_users: &BTreeSet<u32>) -> Vec<GroupUser> {
    let mut users = pool_users.clone();
    users.extend(USUAL_NAMES.into_iter().filter_map(User::id_of));
    let workers = Process::find_by_name(|name| WebServer::with_process_name(name).is_some());
    let on_host = workers.iter().filter(|worker| !worker.is_in_container());
    users.extend(on_host.filter_map(Process::user));

    // The server's own user has the name of its group.
    users.retain(|uid| *uid != 0 && Some(*uid) != User::id_of(GROUP));
    users.into_iter().filter_map(GroupUser::find).collect()
}

impl GroupUser {
    /// Returns `None` if neither the user nor any of its processes has the group.
    pub(super) fn find(uid: u32) -> Option<GroupUser> {
        let gid = group_id(GROUP)?;
        let mut programs = Process::find_by_name(|_| true);
        programs.retain(|process| {
            process.user() == Some(uid) && process.groups().contains(&gid) && !process.is_in_container()
        });
        let is_member = is_group_member(uid, gid);
        if !is_member && programs.is_empty() {
            return None;
        }
        Some(GroupUser {
            name: User::name_of(uid),
            is_member,
            programs,
        })
    }

    /// Removes the user from the group in the user database.
    pub(super) fn end_membership(&self, launcher: &Launcher) -> Result<(), LaunchError> {
        if !self.is_member {
            return Ok(());
        }
        run_system_program(launcher, "gpasswd", &["-d", &self.name, GROUP])
    }

    /// Has the user's workers of php-fpm, nginx and Apache replaced, each after its running request, and waits at most
    /// `timeout` for them to exit. A master that root does not run would pass the group on, so its workers stay.
    pub(super) fn replace_workers(&self, launcher: &Launcher, timeout: Duration) -> Result<(), LaunchError> {
        let mut leaving = Vec::new();
        let mut reloaded = BTreeSet::new();
        for worker in &self.programs {
            let master = worker.parent().and_then(Process::find);
            let Some(master) = master.filter(|master| master.user() == Some(0) && master.name == worker.name)
            else {
                continue;
            };
            match WebServer::with_process_name(&master.name) {
                Some(_) if !reloaded.insert(master.id) => {}
                Some(WebServer::Nginx) => send(&master, Signal::HUP),
                // Unlike a signal, this checks the settings first. Apache would exit if they are broken.
                Some(WebServer::Apache) => run_system_program(launcher, "apachectl", &["graceful"])?,
                // A reload of php-fpm would by default end the running requests of every site.
                None if host::Process::pool_of(worker.id).is_some() => send(worker, Signal::QUIT),
                None => continue,
            }
            leaving.push(worker);
        }

        let started_at = Instant::now();
        while leaving.iter().any(|worker| worker.is_running()) && started_at.elapsed() < timeout {
            std::thread::sleep(EXIT_POLL_INTERVAL);
        }
        Ok(())
    }
}

/// A process that has exited meanwhile needs no signal, and one that ignores it is reported as still running.
fn send(process: &Process, signal: Signal) {
    if let Some(pid) = i32::try_from(process.id).ok().and_then(Pid::from_raw)
        && process.is_running()
    {
        let _ = kill_process(pid, signal);
    }
}

fn run_system_program(launcher: &Launcher, name: &str, arguments: &[&str]) -> Result<(), LaunchError> {
    let program = find_program(name).unwrap_or_else(|| PathBuf::from("/usr/sbin").join(name));
    let mut command = CommandSpec::new(program, arguments);
    command.set_env("PATH", SYSTEM_PATH);
    launcher.run(command).map(drop)
}
