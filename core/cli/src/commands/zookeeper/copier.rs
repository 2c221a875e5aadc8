//! Finds the nodes that differ between the source and the copy.

mod transfer;

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_zookeeper::{ClientError, ErrorCode, Read, Reply, Response, Stat};

use super::Interruption;
use super::problems::{Problem, Problems};
use super::scope::Scope;
use super::source::{Query, Source};
use super::target::{Entry, Target};
use super::version::{Difference, Version, node_stat};
use crate::arguments::Import;
use crate::failure::Failure;

/// The number of nodes that are read or written at once. Each needs up to two requests, and ZooKeeper throttles
/// all its clients when 1,000 requests are outstanding.
const BATCH_NODES: usize = 200;

const LIST: Query = |path| {
    Read::GetChildren {
        path,
        watch: false,
        with_stat: true,
    }
    .into()
};
const STAT: Query = |path| Read::Exists { path, watch: false }.into();

#[derive(Clone, Copy, Default)]
pub struct Counts {
    /// The persistent nodes that the last scan found.
    pub nodes: u64,
    /// The ephemeral nodes that the last scan found.
    pub ephemeral: u64,
    pub copied: u64,
    pub removed: u64,
}

/// A node that must be copied.
struct Outdated {
    path: String,
    data_bytes: usize,
}

pub struct Copier<'a> {
    pub source: Source<'a>,
    pub target: Target<'a>,
    pub counts: Counts,
    scope: &'a Scope,
    options: &'a Import,
    /// `--overwrite` ends with the first complete scan, so that it cannot undo writes after the switch-over.
    overwrite: bool,
    scan_number: u32,
    /// A node that was found to be written or deleted since the scan began.
    last_change: Option<String>,
    /// After the first problem, nothing is written, and the scan continues only to list the others.
    problems: Problems,
    unsupported_schemes: BTreeSet<String>,
}

impl<'a> Copier<'a> {
    pub fn new(source: Source<'a>, target: Target<'a>, scope: &'a Scope, options: &'a Import) -> Copier<'a> {
        Copier {
            source,
            target,
            counts: Counts::default(),
            scope,
            options,
            overwrite: options.overwrite,
            scan_number: 0,
            last_change: None,
            problems: Problems::default(),
            unsupported_schemes: BTreeSet::new(),
        }
    }

    pub fn last_change(&self) -> String {
        self.scope
            .source
            .absolute(self.last_change.as_deref().unwrap_or_default())
    }

    /// Compares every node and copies the differences. Returns whether the copy is known to be current, because
    /// the scan found no change or the source's zxid stood still.
    ///
    /// Parents come before their children. If a client of the cluster has deleted a node, the conflict at its
    /// parent therefore prevents that the node returns.
    ///
    /// `visited` receives the number of nodes in each batch, and may end the scan.
    pub async fn scan(&mut self, visited: &dyn Fn(u64) -> ControlFlow<()>) -> Result<bool, Interruption> {
        self.problems.check()?;
        self.source.begin_scan().await?;
        let first_zxid = self.source.sync().await?;
        self.scan_number = self.scan_number.wrapping_add(1);
        (self.counts.nodes, self.counts.ephemeral, self.last_change) = (0, 0, None);

        let mut unvisited = vec![String::new()];
        while !unvisited.is_empty() {
            let paths = unvisited.split_off(unvisited.len().saturating_sub(BATCH_NODES));
            if visited(paths.len() as u64).is_break() {
                return Ok(false);
            }
            self.visit(&paths, &mut unvisited).await?;
        }
        // An unreadable node hides its descendants, which must not be taken for deleted.
        self.problems.check()?;
        self.remove_unvisited().await?;
        self.overwrite = false;

        let last_zxid = self.source.sync().await?;
        let changed = self.source.take_changes();
        let has_all_events = changed.is_some();
        self.refresh(changed.unwrap_or_default()).await?;
        Ok(first_zxid == last_zxid || (has_all_events && self.last_change.is_none()))
    }

    /// Returns whether the last scan found a difference.
    pub fn found_changes(&self) -> bool {
        self.last_change.is_some()
    }

    /// Compares only these nodes and copies the differences.
    pub async fn refresh(&mut self, paths: Vec<String>) -> Result<(), Interruption> {
        for paths in paths.chunks(BATCH_NODES) {
            let (mut outdated, mut deleted) = (Vec::new(), Vec::new());
            for (path, reply) in paths.iter().zip(self.source.ask(paths, &[STAT]).await?) {
                match self.response(path, &reply)? {
                    Some(Response::Stat(stat)) if stat.ephemeral_owner == 0 => {
                        outdated.extend(self.compare(path, &stat))
                    }
                    _ if self.is_copied(path) => deleted.push(path.clone()),
                    _ => {}
                }
            }
            self.copy(outdated).await?;
            self.remove(&deleted).await?;
        }
        Ok(self.problems.check()?)
    }

    /// Raises the cluster's zxid above the source's last one, and reads the copy back.
    pub async fn verify_target(&mut self) -> Result<(), Failure> {
        self.write(Vec::new(), Vec::new()).await?;
        self.target.verify().await
    }

    async fn visit(&mut self, paths: &[String], unvisited: &mut Vec<String>) -> Result<(), Interruption> {
        let mut outdated = Vec::new();
        for (path, reply) in paths.iter().zip(self.source.ask(paths, &[LIST]).await?) {
            let Some(Response::Children {
                names,
                stat: Some(stat),
            }) = self.response(path, &reply)?
            else {
                continue;
            };
            if stat.ephemeral_owner != 0 {
                self.counts.ephemeral += 1;
                continue;
            }
            self.counts.nodes += 1;
            outdated.extend(self.compare(path, &stat));
            let children = names.iter().map(|name| format!("{path}/{name}"));
            unvisited.extend(children.filter(|child| self.scope.includes(child)));
        }
        self.copy(outdated).await
    }

    /// Notes that the source has this node, and returns it if it must and may be copied.
    fn compare(&mut self, path: &str, stat: &Stat) -> Option<Outdated> {
        let current = Version::of(&node_stat(stat));
        let difference = match self.target.index.get_mut(path) {
            None => Ok(Difference::Written),
            Some(entry) => match *entry {
                Entry::Foreign if self.overwrite => Ok(Difference::Written),
                Entry::Foreign => Err(Problem::WrittenByClient),
                Entry::Inherited(copy)
                    if !self.options.prune && copy.difference(&current) == Difference::Recreated =>
                {
                    Err(Problem::LeftByEarlierImport)
                }
                Entry::Inherited(copy) | Entry::Copied(copy, _) => {
                    *entry = Entry::Copied(copy, self.scan_number);
                    Ok(copy.difference(&current))
                }
            },
        };
        match difference {
            Ok(Difference::None) => return None,
            Ok(Difference::FewerChildren) => {}
            Ok(Difference::Written | Difference::Recreated) => self.last_change = Some(path.to_owned()),
            Err(problem) => {
                self.problems.add(problem, self.scope.target.absolute(path));
                return None;
            }
        }
        Some(Outdated {
            path: path.to_owned(),
            data_bytes: stat.data_length.try_into().unwrap_or(0),
        })
    }

    async fn remove_unvisited(&mut self) -> Result<(), Failure> {
        let mut deleted = Vec::new();
        for (path, entry) in &self.target.index {
            match *entry {
                Entry::Foreign => {}
                Entry::Copied(_, scan_number) if scan_number == self.scan_number => {}
                Entry::Inherited(_) if !self.options.prune => {
                    self.problems
                        .add(Problem::LeftByEarlierImport, self.scope.target.absolute(path));
                }
                Entry::Copied(..) | Entry::Inherited(_) => deleted.push(path.to_string()),
            }
        }
        self.remove(&deleted).await
    }

    fn is_copied(&self, path: &str) -> bool {
        matches!(self.target.index.get(path), Some(Entry::Copied(..)))
    }

    /// Returns `None` if the node does not exist, or if it is unreadable, which is noted as a problem.
    fn response<'r>(&mut self, path: &str, reply: &'r Reply) -> Result<Option<Response<'r>>, Failure> {
        let error = match reply.response() {
            Ok(response) => return Ok(Some(response)),
            Err(error) => error,
        };
        let absolute = self.scope.source.absolute(path);
        match error {
            ClientError::Refused(ErrorCode::NoNode) if path.is_empty() => {
                let message = cause!("the source has no node {absolute}").hint("check the path in --from");
                return Err(Error::new(ErrorKind::NotFound, message).into());
            }
            ClientError::Refused(ErrorCode::NoNode) => {}
            ClientError::Refused(ErrorCode::NoAuth) => self.problems.add(Problem::Unreadable, absolute),
            _ => {
                return Err(Failure::internal(cause!(
                    "cannot read {absolute} at the source: {error}"
                )));
            }
        }
        Ok(None)
    }
}
