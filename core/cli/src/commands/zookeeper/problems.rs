//! The nodes that cannot be copied without a decision of the operator.

use std::collections::BTreeMap;

use cfgstore_client::{Error, ErrorKind};

use crate::failure::Failure;

const SHOWN_PATHS: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    Unreadable,
    MaskedAcl,
    WrittenByClient,
    LeftByEarlierImport,
}

impl Problem {
    fn explanation(self) -> &'static str {
        match self {
            Problem::Unreadable => {
                "The source does not allow reading these nodes. Log in as their owner or as the superuser with \
                 --from-digest-file, or leave them out with --exclude"
            }
            Problem::MaskedAcl => {
                "The source hides the password hashes in the ACLs of these nodes. Log in with their ADMIN \
                 permission or as the superuser with --from-digest-file, or leave them out with --exclude"
            }
            Problem::WrittenByClient => {
                "Clients of the cluster have changed these nodes or their lists of children. Do not import \
                 after the switch-over. Before it, use --to or --exclude, or replace them with --overwrite"
            }
            Problem::LeftByEarlierImport => {
                "An earlier import copied these nodes, but the source lacks them or has created them again. If \
                 the source is the same, use --prune; otherwise choose another path with --to"
            }
        }
    }

    fn kind(self) -> ErrorKind {
        match self {
            Problem::Unreadable | Problem::MaskedAcl => ErrorKind::Denied,
            Problem::WrittenByClient | Problem::LeftByEarlierImport => ErrorKind::Conflict,
        }
    }
}

/// The number of nodes with each problem, and the first of their paths.
#[derive(Default)]
pub struct Problems(BTreeMap<Problem, (u64, Vec<String>)>);

impl Problems {
    pub fn add(&mut self, problem: Problem, path: String) {
        let (count, paths) = self.0.entry(problem).or_default();
        *count += 1;
        if paths.len() < SHOWN_PATHS {
            paths.push(path);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails with a list of the problems, if there are any.
    pub fn check(&self) -> Result<(), Failure> {
        let Some(first) = self.0.keys().next() else {
            return Ok(());
        };
        let mut message = "the import cannot be completed.".to_owned();
        for (problem, (count, paths)) in &self.0 {
            message += &format!(
                "\n{} ({count} in total):\n  {}",
                problem.explanation(),
                paths.join("\n  ")
            );
        }
        Err(Error::new(first.kind(), message).into())
    }
}
