//! The processes of a job: a program, and all its descendants except daemons.
//!
//! The program starts in a new process group. Descendants such as `timeout` or an interactive shell create further
//! groups, which are found in `/proc`. One in another session, such as the command of `su -c`, belongs to the job while
//! its parent does. A daemon has its own session and has lost its parent, and so has left the job.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};

use libc::{SIGCONT, SIGKILL, SIGSTOP, SIGTSTP, SIGWINCH, c_int};
use tokio::time::sleep;

use crate::steps::process_group::{GROUP_POLL_INTERVAL, Processes};
use crate::sys;
use crate::sys::job_control::{self, EmptyGroup, KillSwitch, Terminal};

/// Only this many groups get a [`KillSwitch`], because each takes two file descriptors.
const MAX_KILL_SWITCHES: usize = 100;

/// The process groups of a job. Dropping it kills them.
pub struct Groups {
    program: u32,
    /// The group in which the program has started.
    first_group: u32,
    /// The program's status, once it has ended.
    pub status: Option<ExitStatus>,
    known: BTreeMap<u32, Group>,
    /// Covers the group that the program leads, or may come to lead.
    _program_switch: KillSwitch,
}

#[derive(Default)]
struct Group {
    switch: Option<KillSwitch>,
    /// Whether it is in another session, and leaves the job when its processes are orphaned.
    may_leave: bool,
    /// Whether it belongs to the job of a nested `cfgctl lock`, which passes signals on to it.
    is_nested: bool,
}

impl Groups {
    /// Starts the program, in the foreground of `terminal` if that is given.
    ///
    /// As in a shell, the program leads its group only then. A leader cannot start a session, so `setsid PROGRAM` would
    /// fork, and leave the job at once.
    pub fn start(command: Command, terminal: Option<&Terminal>) -> io::Result<Groups> {
        job_control::adopt_orphans();
        let joined = terminal.is_none().then(EmptyGroup::new).transpose()?;
        let switch = joined
            .as_ref()
            .map(|group| KillSwitch::for_group(group.id()))
            .transpose()?;
        let program_switch = KillSwitch::new()?;
        let program = job_control::spawn_in_group(command, joined.as_ref(), &program_switch, terminal)?;
        let first_group = joined.as_ref().map_or(program, EmptyGroup::id);
        Ok(Groups {
            program,
            first_group,
            status: None,
            known: BTreeMap::from([(
                first_group,
                Group {
                    switch,
                    ..Group::default()
                },
            )]),
            _program_switch: program_switch,
        })
    }

    pub fn contains(&self, group: u32) -> bool {
        self.known.contains_key(&group)
    }

    /// Returns the group that the program is in, or after its end the one in which it has started.
    pub fn group_of_program(&self) -> u32 {
        match self.status {
            None => job_control::group_of(self.program).unwrap_or(self.first_group),
            Some(_) => self.first_group,
        }
    }

    /// Reaps the children that have ended. Returns the signal that has stopped a child in the program's group, if any.
    pub fn reap(&mut self) -> Option<c_int> {
        let mut stop_signal = None;
        while let Some((child, status)) = job_control::next_child_event() {
            match status.stopped_signal() {
                Some(signal) if job_control::group_of(child) == Some(self.group_of_program()) => {
                    stop_signal = Some(signal)
                }
                None if child == self.program && self.status.is_none() => self.status = Some(status),
                _ => {}
            }
        }
        stop_signal
    }

    /// Returns whether the program is reaped, and no process of the job is left.
    pub fn have_ended(&mut self) -> bool {
        let remains = |(&id, group): (&u32, &Group)| !group.may_leave && sys::group_exists(id);
        if self.status.is_none() || self.known.iter().any(remains) {
            return false;
        }
        // One search can miss a process whose parent ends at that moment.
        self.search();
        self.search();
        self.known.is_empty()
    }

    /// Adds the groups that descendants have created, and forgets those that have ended or left the job.
    pub fn search(&mut self) {
        self.known.retain(|&group, _| sys::group_exists(group));
        let own_id = std::process::id();
        let own_session = job_control::session_of(own_id);
        let own_group = job_control::own_group();
        let mut found = BTreeSet::new();
        for process in cfgstore_os::process_ids() {
            // The group comes first: a process that starts a session in between is then not taken for a member.
            let Some(group) = job_control::group_of(process) else {
                continue;
            };
            if group == own_group || self.is_bound(group) || found.contains(&group) {
                continue;
            }
            let Some(lineage) = lineage_below(own_id, process) else {
                continue;
            };
            let is_bound = group == self.program || job_control::session_of(process) == own_session;
            // Orphans become children of this process, so the eldest shows whether all have their parents.
            let eldest = lineage.last().copied().unwrap_or(process);
            let is_attached = eldest == self.program
                || job_control::session_of(eldest) == own_session
                || job_control::group_of(eldest).is_some_and(|group| self.is_bound(group));
            if is_bound || is_attached {
                found.insert(group);
                self.add(group, !is_bound, &lineage);
            }
        }

        self.known.retain(|id, group| {
            let has_left = group.may_leave && !found.contains(id);
            if let Some(switch) = group.switch.take_if(|_| has_left) {
                switch.disarm();
            }
            !has_left
        });
    }

    /// Returns whether a group belongs to the job for as long as it exists.
    fn is_bound(&self, group: u32) -> bool {
        self.known.get(&group).is_some_and(|group| !group.may_leave)
    }

    fn add(&mut self, id: u32, may_leave: bool, lineage: &[u32]) {
        if self.contains(id) {
            return;
        }
        let mut switch = None;
        if self.known.len() < MAX_KILL_SWITCHES {
            switch = KillSwitch::for_group(id).ok();
        }
        let is_supervisor =
            |&process: &u32| job_control::group_of(process) != Some(id) && is_lock_command(process);
        let is_nested = lineage.iter().any(is_supervisor);
        self.known.insert(
            id,
            Group {
                switch,
                may_leave,
                is_nested,
            },
        );
    }
}

/// Returns `process` and its ancestors below `ancestor`, the nearest first, or `None` if it is no descendant of that.
fn lineage_below(ancestor: u32, process: u32) -> Option<Vec<u32>> {
    let mut lineage = Vec::from_iter(cfgstore_os::process_and_ancestors(process));
    lineage.truncate(lineage.iter().position(|&id| id == ancestor)?);
    Some(lineage)
}

fn is_lock_command(process: u32) -> bool {
    let line = std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default();
    let mut words = line.split(|&byte| byte == 0).take_while(|&word| word != b"--");
    words.next().is_some_and(|program| program.ends_with(b"cfgctl")) && words.any(|word| word == b"lock")
}

impl Processes for Groups {
    fn signal(&mut self, signal: c_int) {
        // The search takes time, and cannot follow a parent that has ended. So the known groups are only stopped first.
        if matches!(signal, SIGKILL | SIGSTOP) {
            self.known.retain(|&group, _| sys::group_exists(group));
            for (&id, _) in self.known.iter().filter(|(_, group)| !group.may_leave) {
                sys::signal_group(id, SIGSTOP);
            }
        }
        self.search();

        let may_end_parents = !matches!(signal, SIGSTOP | SIGTSTP | SIGCONT | SIGWINCH);
        let is_passed_on = !matches!(signal, SIGKILL | SIGSTOP | SIGCONT);
        for (&id, group) in &mut self.known {
            // A process that this signal orphans is no daemon.
            if may_end_parents && !group.is_nested {
                group.may_leave = false;
            }
            // Many programs take a second signal for the order to stop at once.
            if !(group.is_nested && is_passed_on) {
                sys::signal_group(id, signal);
            }
        }
    }

    async fn ended(&mut self) {
        loop {
            self.reap();
            if self.have_ended() {
                return;
            }
            sleep(GROUP_POLL_INTERVAL).await;
        }
    }
}
