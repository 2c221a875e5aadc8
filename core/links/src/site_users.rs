//! The list of the unix users who may each read certain *environments* through a host's server. An environment is an
//! application's set of variables.
//!
//! `cfgctl env link` derives the list from the host's *links*, which give environments to directories, and writes it
//! into the server's data directory. The server cannot use the links themselves, for two reasons: a user needs access
//! before the link exists, and other servers on the host must not admit that user.
//!
//! Each line has a user's id and name, an environment, and `read` or `write`:
//!
//! ```text
//! 1001 shop shop/prod read
//! ```
//!
//! As with the owner of a file, only the id counts. So the server needs no user database to start.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_common::fnv1a;

/// The number of users is limited, because each has its own copy of the store's data in shared memory, which every
/// write must update.
pub(crate) const MAX_USERS: usize = 100;
/// The server grants each environment through one role of the store's access control. A call to the cluster names at
/// most 64 roles, and the user's other access rule may take 16 of them.
pub(crate) const MAX_ENVIRONMENTS_PER_USER: usize = 48;
pub(crate) const MAX_ENTRIES: usize = 256;
const MAX_NAME_BYTES: usize = 100;
const MAX_FILE_BYTES: u64 = 256 << 10;
const HEADER: &str = "# `cfgctl env link --unix-user` writes this file.\n";

/// The limit that a further entry would exceed.
#[derive(Debug)]
pub enum LimitExceeded {
    /// The number of a host's users.
    Users,
    /// The number of one user's environments.
    EnvironmentsPerUser,
    /// The number of entries.
    Entries,
}

/// One user's access to one environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SiteUser {
    /// The user id.
    pub uid: u32,
    /// The user's name when it was admitted.
    pub name: String,
    /// The environment.
    pub environment: Name,
    /// Whether it may change the variables.
    pub writes_variables: bool,
}

impl SiteUser {
    fn parse(line: &str) -> Option<SiteUser> {
        let mut words = line.split_ascii_whitespace();
        Some(SiteUser {
            // The highest id is `-1`, which means "no user" in system calls.
            uid: words.next()?.parse().ok().filter(|uid| *uid != u32::MAX)?,
            name: check_name(words.next()?).ok()?,
            environment: words.next()?.parse().ok()?,
            writes_variables: words.next()? == "write",
        })
    }
}

/// Checks that a link and the list can hold a user's name.
pub fn check_name(name: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"=/:,".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_plain) {
        return Err("give one user's name or id, and repeat the option for further users".to_owned());
    }
    Ok(name.to_owned())
}

/// The whole list. It has one entry for each user and environment, and is within the limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteUsers(BTreeMap<(u32, Name), SiteUser>);

impl SiteUsers {
    /// Reads the list. A missing file is an empty list. A line that is malformed or exceeds a limit is skipped.
    pub fn read(path: &Path) -> io::Result<SiteUsers> {
        let mut bytes = Vec::new();
        match cfgstore_os::open_nonblocking(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SiteUsers::default()),
            opened => opened?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?,
        };
        // Only `cfgctl` writes this file, and damage in one line must not lock out the users of the others.
        let text = String::from_utf8_lossy(&bytes);

        let mut list = SiteUsers::default();
        for user in text.lines().filter_map(SiteUser::parse) {
            // An entry beyond a limit is skipped.
            let _ = list.add(user);
        }
        Ok(list)
    }

    /// Adds an entry. A user who may already write keeps that right.
    pub fn add(&mut self, mut user: SiteUser) -> Result<(), LimitExceeded> {
        let key = (user.uid, user.environment.clone());
        let environments_of_user = self.iter().filter(|entry| entry.uid == user.uid).count();
        match self.0.get(&key) {
            Some(existing) => user.writes_variables |= existing.writes_variables,
            None if environments_of_user == 0 && self.user_ids().len() == MAX_USERS => {
                return Err(LimitExceeded::Users);
            }
            None if environments_of_user == MAX_ENVIRONMENTS_PER_USER => {
                return Err(LimitExceeded::EnvironmentsPerUser);
            }
            None if self.0.len() == MAX_ENTRIES => {
                return Err(LimitExceeded::Entries);
            }
            None => {}
        }
        self.0.insert(key, user);
        Ok(())
    }

    /// Removes the entries for which `should_keep` returns false.
    pub fn retain(&mut self, should_keep: impl Fn(&SiteUser) -> bool) {
        self.0.retain(|_, user| should_keep(user));
    }

    /// Returns the entries by user and environment.
    pub fn iter(&self) -> impl Iterator<Item = &SiteUser> {
        self.0.values()
    }

    /// Returns the users.
    pub fn user_ids(&self) -> BTreeSet<u32> {
        self.iter().map(|entry| entry.uid).collect()
    }

    /// Returns the content of the file.
    pub fn to_text(&self) -> String {
        let mut text = HEADER.to_owned();
        for user in self.iter() {
            let right = if user.writes_variables { "write" } else { "read" };
            text += &format!("{} {} {} {right}\n", user.uid, user.name, user.environment);
        }
        text
    }

    /// Returns a hash of the list. A server reports it, to show which list it has loaded.
    pub fn digest(&self) -> u64 {
        fnv1a(self.to_text().as_bytes())
    }
}
