//! The kinds of process that hold linked variables, and how each of them gets new values after a change.
//!
//! *Linked* variables are those that a PHP process has got from the store. A process keeps the variables with which it
//! started. `cfgctl env status` uses its role to say whether it will restart by itself, or what the user must do.
//! Horizon is Laravel's manager of queue workers, and Octane is its application server.

use crate::frameworks::{laravel, symfony};
use crate::{Command, Link, NO_RESTART, Process, is_in};

/// The kind of a process. It chooses only the advice, and never who gets variables.
///
/// Hosts report a role by its number, so new ones must be appended. A role that begins with `Staying` is a queue worker
/// that keeps running with its old values after a change.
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
    StayingQueue,
    /// Symfony's `messenger:consume`, if it does not stop by itself.
    StayingMessenger,
    /// Horizon, if it does not stop by itself.
    StayingHorizon,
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
}

use Role::{
    EnvRun, Fork, FrankenPhp, Horizon, Launcher, Octane, OctaneSwoole, Request, RoadRunner, StayingHorizon,
    StayingMessenger, StayingQueue, WithoutPcntl, Worker,
};

const ALL: [Role; 15] = [
    Role::Command,
    Fork,
    Request,
    Launcher,
    Worker,
    Horizon,
    StayingQueue,
    StayingMessenger,
    StayingHorizon,
    Octane,
    OctaneSwoole,
    RoadRunner,
    FrankenPhp,
    EnvRun,
    WithoutPcntl,
];

impl Role {
    /// Returns the role of a command, assuming that it will not stop by itself. [`Role::stopping_under`] corrects that.
    pub fn of(command: &Command, process: &Process) -> Role {
        match (command.name(), command.subcommand()) {
            (laravel::SWOOLE_SCRIPT, _) => OctaneSwoole,
            (laravel::ROADRUNNER_SCRIPT, _) => Octane,
            (laravel::CONSOLE, word) if is_in(laravel::LAUNCHERS, word) => Launcher,
            (_, word) if is_in(laravel::HORIZON, word) => StayingHorizon,
            (_, laravel::QUEUE_WORKER) => StayingQueue,
            (_, word) if is_in(symfony::FOLLOWING, word) => StayingMessenger,
            // RoadRunner sets this variable for its workers.
            _ if process.own_text("RR_MODE").is_some() => RoadRunner,
            _ => Role::Command,
        }
    }

    /// Turns a `Staying` role into the matching one that stops by itself. The caller knows that this PHP can stop
    /// between two jobs. The role is unchanged if the link has the option `no-restart`.
    #[must_use]
    pub fn stopping_under(self, link: &Link) -> Role {
        if link.has(NO_RESTART) {
            return self;
        }
        match self {
            StayingQueue | StayingMessenger => Worker,
            StayingHorizon => Horizon,
            _ => self,
        }
    }

    /// Returns whether such a process takes jobs from a queue.
    pub fn is_queue_worker(self) -> bool {
        matches!(
            self,
            Worker | WithoutPcntl | Horizon | StayingQueue | StayingMessenger | StayingHorizon
        )
    }

    /// Returns the role of a forked child.
    #[must_use]
    pub fn of_fork(self) -> Role {
        if self == Role::Command { Fork } else { self }
    }

    /// Returns the role that a host has reported. A role from a newer version counts as [`Role::Command`].
    pub fn with_number(number: u32) -> Role {
        ALL.into_iter()
            .find(|role| *role as u32 == number)
            .unwrap_or(Role::Command)
    }

    /// Returns whether nobody needs to restart such a process after a change.
    pub fn follows_changes(self) -> bool {
        matches!(self, Request | Launcher | Worker | Horizon)
    }

    /// Names such a process if its script is unknown.
    pub fn noun(self) -> &'static str {
        match self {
            Role::Command | Launcher => "a command",
            Fork => "a forked process",
            Request => "a request",
            Worker | StayingQueue | StayingMessenger | WithoutPcntl => "a queue worker",
            Horizon | StayingHorizon => "Horizon",
            Octane | OctaneSwoole => "Octane",
            RoadRunner => "a worker of RoadRunner",
            FrankenPhp => "a worker of FrankenPHP",
            EnvRun => "a program of `cfgctl env run`",
        }
    }

    /// Tells the user how such a process gets new values.
    pub fn next_step(self) -> &'static str {
        match self {
            Role::Command | EnvRun => "restart it, or wait until it ends",
            Launcher => "stop it, and start it again",
            Fork => {
                "restart its whole server; a reload that forks new workers, as Swoole's does, keeps the old values"
            }
            Request => "wait until it ends",
            Worker => "wait; it restarts after its job",
            Horizon => "wait; Horizon restarts once no long job runs and nothing is paused",
            StayingQueue => "run `php artisan queue:restart` as its user",
            WithoutPcntl => {
                "run `php artisan queue:restart` or `php bin/console messenger:stop-workers` as its user. It restarts by itself only with PHP's extension pcntl"
            }
            StayingMessenger => "run `php bin/console messenger:stop-workers` as its user",
            StayingHorizon => {
                "run `php artisan horizon:terminate` on that host, as its user; by default, it takes no job until the running ones end"
            }
            Octane => "run `php artisan octane:reload` as its user",
            OctaneSwoole => {
                "run `php artisan octane:stop` as its user, and start it again. That drops its requests, but a reload keeps the old values under Swoole"
            }
            RoadRunner => "run `rr reset` as its user",
            FrankenPhp => {
                "run `curl -X POST localhost:2019/frankenphp/workers/restart`, or restart FrankenPHP"
            }
        }
    }
}
