//! The processes of a job: a program, and all its descendants that stay in this session.
//!
//! The program leads a new process group. Descendants such as `timeout` or an interactive shell create further groups,
//! which are found in `/proc`. A daemon starts its own session, and so leaves the job.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};

use libc::c_int;
use tokio::time::sleep;

use crate::steps::process_group::{GROUP_POLL_INTERVAL, Processes};
use crate::sys;
use crate::sys::job_control::{self, KillSwitch, Terminal};

/// Only this many groups get a [`KillSwitch`], because each takes two file descriptors.
const MAX_KILL_SWITCHES: usize = 100;

/// The process groups of a job. Dropping it kills them.
pub struct Groups {
    /// The id of the program, and of its group.
    pub leader: u32,
    /// The program's status, once it has ended.
    pub status: Option<ExitStatus>,
    known: BTreeMap<u32, Option<KillSwitch>>,
}

impl Groups {
    /// Starts the program, in the foreground of `terminal` if that is given.
    pub fn start(command: Command, terminal: Option<&Terminal>) -> io::Result<Groups> {
        job_control::adopt_orphans();
        let switch = KillSwitch::new()?;
        let leader = job_control::spawn_in_new_group(command, &switch, terminal)?;
        Ok(Groups {
            leader,
            status: None,
            known: BTreeMap::from([(leader, Some(switch))]),
        })
    }

    pub fn contains(&self, group: u32) -> bool {
        self.known.contains_key(&group)
    }

    /// Reaps the children that have ended. Returns the signal that has stopped a child in the program's group, if any.
    pub fn reap(&mut self) -> Option<c_int> {
        let mut stop_signal = None;
        while let Some((child, status)) = job_control::next_child_event() {
            match status.stopped_signal() {
                Some(signal) if job_control::group_of(child) == Some(self.leader) => {
                    stop_signal = Some(signal)
                }
                None if child == self.leader && self.status.is_none() => self.status = Some(status),
                _ => {}
            }
        }
        stop_signal
    }

    /// Returns whether the program is reaped, and no process of the job is left.
    pub fn have_ended(&mut self) -> bool {
        if self.status.is_none() || self.known.keys().any(|&group| sys::group_exists(group)) {
            return false;
        }
        // One search can miss a process whose parent ends at that moment.
        self.search();
        self.search();
        self.known.is_empty()
    }

    /// Adds the groups that descendants have created, and forgets those that have ended.
    pub fn search(&mut self) {
        self.known.retain(|&group, _| sys::group_exists(group));
        let own_id = std::process::id();
        let own_session = job_control::session_of(own_id);
        let own_group = job_control::own_group();
        for process in cfgstore_os::process_ids() {
            // The group comes first: a process that starts a session in between is then not taken for a member.
            let Some(group) = job_control::group_of(process) else {
                continue;
            };
            if group == own_group || self.contains(group) || job_control::session_of(process) != own_session {
                continue;
            }
            if cfgstore_os::process_and_ancestors(process).any(|ancestor| ancestor == own_id) {
                self.add(group);
            }
        }
    }

    fn add(&mut self, group: u32) {
        let mut switch = None;
        if self.known.len() < MAX_KILL_SWITCHES {
            switch = KillSwitch::for_group(group).ok();
        }
        self.known.insert(group, switch);
    }
}

impl Processes for Groups {
    fn signal(&mut self, signal: c_int) {
        // The known groups come first, because the search takes time.
        self.known.retain(|&group, _| sys::group_exists(group));
        let signaled = Vec::from_iter(self.known.keys().copied());
        for &group in &signaled {
            sys::signal_group(group, signal);
        }
        self.search();
        for &group in self.known.keys().filter(|group| !signaled.contains(group)) {
            sys::signal_group(group, signal);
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
