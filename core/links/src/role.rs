//! The kinds of process that hold linked variables, and how each of them gets new values after a change.
//!
//! *Linked* variables are those that a PHP process has got from the store. A process keeps the variables with which it
//! started. `cfgctl env status` uses its role to say whether it will restart by itself, or what the user must do.
//! Horizon is Laravel's manager of queue workers, and Octane is its application server.

use crate::frameworks::{laravel, symfony};
use crate::{Link, NO_RESTART, PhpCommand, ProcessEnv, contains_ignore_case};

/// The kind of a process. It chooses only the advice, and never who gets variables.
///
/// Hosts report a role by its number, so new ones must be appended. A role that begins with `ManualRestart` is a queue
/// worker that keeps running with its old values after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A command that has none of the roles below.
    Command,
    /// A forked child of such a command.
    Fork,
    /// A web request.
    Request,
    /// A command that does its work in children, which read the variables themselves.
    Launcher,
    /// A queue worker that stops between two jobs after a change.
    Worker,
    /// Horizon's master, supervisors and workers, which also stop by themselves.
    Horizon,
    /// Laravel's `queue:work`, if it does not stop by itself.
    ManualRestartQueue,
    /// Symfony's `messenger:consume`, if it does not stop by itself.
    ManualRestartMessenger,
    /// Horizon, if it does not stop by itself.
    ManualRestartHorizon,
    /// A worker of Octane under RoadRunner or FrankenPHP.
    Octane,
    /// Octane's master under Swoole, and its forks.
    OctaneSwoole,
    /// A worker of RoadRunner without Octane.
    RoadRunner,
    /// A worker of FrankenPHP without Octane.
    FrankenPhp,
    /// The program of `cfgctl env run`.
    EnvRun,
    /// A queue worker that would stop by itself if its PHP had pcntl.
    WithoutPcntl,
    /// The program of `cfgctl env run --watch`.
    WatchedRun,
}

use Role::{
    EnvRun, Fork, FrankenPhp, Horizon, Launcher, ManualRestartHorizon, ManualRestartMessenger,
    ManualRestartQueue, Octane, OctaneSwoole, Request, RoadRunner, WithoutPcntl, Worker,
};

const ALL_ROLES: [Role; 16] = [
    Role::Command,
    Fork,
    Request,
    Launcher,
    Worker,
    Horizon,
    ManualRestartQueue,
    ManualRestartMessenger,
    ManualRestartHorizon,
    Octane,
    OctaneSwoole,
    RoadRunner,
    FrankenPhp,
    EnvRun,
    WithoutPcntl,
    Role::WatchedRun,
];

impl Role {
    /// Returns the role of a command, assuming that it will not stop by itself. [`Role::with_auto_restart`] corrects
    /// that.
    pub fn of(command: &PhpCommand, process: &ProcessEnv) -> Role {
        match (command.name(), command.subcommand()) {
            (laravel::SWOOLE_SCRIPT, _) => OctaneSwoole,
            (laravel::ROADRUNNER_SCRIPT, _) => Octane,
            (laravel::CONSOLE, subcommand)
                if contains_ignore_case(laravel::LAUNCHER_COMMANDS, subcommand) =>
            {
                Launcher
            }
            (_, subcommand) if contains_ignore_case(laravel::HORIZON_COMMANDS, subcommand) => {
                ManualRestartHorizon
            }
            (_, laravel::QUEUE_WORK_COMMAND) => ManualRestartQueue,
            (_, subcommand) if contains_ignore_case(symfony::WORKER_COMMANDS, subcommand) => {
                ManualRestartMessenger
            }
            // RoadRunner sets this variable for its workers.
            _ if process.own_variable("RR_MODE").is_some() => RoadRunner,
            _ => Role::Command,
        }
    }

    /// Turns a `ManualRestart` role into the matching one that stops by itself. The caller knows that this PHP can stop
    /// between two jobs. The role is unchanged if the link has the option `no-restart`.
    #[must_use]
    pub fn with_auto_restart(self, link: &Link) -> Role {
        if link.has_option(NO_RESTART) {
            return self;
        }
        match self {
            ManualRestartQueue | ManualRestartMessenger => Worker,
            ManualRestartHorizon => Horizon,
            _ => self,
        }
    }

    /// Returns whether such a process takes jobs from a queue.
    pub fn is_queue_worker(self) -> bool {
        matches!(
            self,
            Worker
                | WithoutPcntl
                | Horizon
                | ManualRestartQueue
                | ManualRestartMessenger
                | ManualRestartHorizon
        )
    }

    /// Returns the role of a forked child.
    #[must_use]
    pub fn for_forked_child(self) -> Role {
        if self == Role::Command { Fork } else { self }
    }

    /// Returns the role that a host has reported. A role from a newer version counts as [`Role::Command`].
    pub fn from_number(number: u32) -> Role {
        ALL_ROLES
            .into_iter()
            .find(|role| *role as u32 == number)
            .unwrap_or(Role::Command)
    }

    /// Returns whether nobody needs to restart such a process after a change.
    pub fn picks_up_changes(self) -> bool {
        matches!(self, Request | Launcher | Worker | Horizon | Role::WatchedRun)
    }
}
