//! `--follow`, whose exit code tells a pipeline how a release has ended.

use std::io;
use std::time::{Duration, Instant};

use cfgstore_client::{ChangeSet, ChangeSetState, Client, NotificationKind, ReleaseVerdict};
use cfgstore_common::printable;
use tokio::time::sleep;

use super::text;
use crate::arguments::Follow;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::author::author_text;
use crate::print::change_set::json::Summary;
use crate::print::change_set::text::position;
use crate::signals::Signals;
use crate::time::{now, utc};

/// Counts and verdicts are no keys, so there is nothing to watch.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Follower<'a> {
    client: &'a Client,
    id: i64,
    give_up_after: Duration,
    /// The number of recorded steps that have been printed, and the verdict and the reason after them, without its numbers.
    printed: (usize, ReleaseVerdict, String),
}

impl<'a> Follower<'a> {
    pub fn new(client: &'a Client, id: i64, follow: &Follow) -> Follower<'a> {
        Follower {
            client,
            id,
            give_up_after: Duration::from_millis(follow.give_up_after_ms),
            printed: Default::default(),
        }
    }

    /// Succeeds only if the change set is published. `started` is the response to the start of the release.
    pub async fn run(mut self, started: Option<ChangeSet>, output: &mut Output) -> Result<(), Failure> {
        let (id, mut signals) = (self.id, Signals::new()?);
        tokio::select! {
            ended = self.until_end(started, output) => ended,
            signal = signals.next() => Err(Failure::interrupted(
                signal,
                &format!(
                    "interrupted, but release {id} continues; follow it with `cfgctl release status {id} --follow`, or end \
                     it with `cfgctl release withdraw {id}`"
                ),
            )),
        }
    }

    async fn until_end(&mut self, started: Option<ChangeSet>, output: &mut Output) -> Result<(), Failure> {
        let id = self.id;
        let mut set = match started {
            Some(set) => set,
            None => self.read(output).await?,
        };
        let proposed_unix_ms = set.time_unix_ms;
        loop {
            // A closed output would otherwise end the command with 0, which means a publication.
            let _ = self.print_news(&set, output);
            match set.state {
                ChangeSetState::Published => return Ok(()),
                ChangeSetState::Releasing => sleep(POLL_INTERVAL).await,
                _ => {
                    let reason = printable(text::reason(&set));
                    return Err(Failure::withdrawn(&format!(
                        "release {id} was withdrawn: {reason}"
                    )));
                }
            }
            set = self.read(output).await?;
            if set.time_unix_ms != proposed_unix_ms {
                return Err(Failure::new(&format!(
                    "the store was replaced, and release {id} is now that of another change set; propose the change again"
                )));
            }
        }
    }

    /// Reads the release, and outlasts an election or a restart.
    async fn read(&self, output: &mut Output) -> Result<ChangeSet, Failure> {
        let (began, mut has_warned) = (Instant::now(), false);
        loop {
            let error = match self.client.release_status(self.id).await {
                Err(error) if error.retryable() => error,
                result => return Ok(result?),
            };
            if began.elapsed() >= self.give_up_after {
                let context = format!("release {} may still run, but its state is unknown", self.id);
                return Err(Failure::from(error).explained(&context));
            }
            if !std::mem::replace(&mut has_warned, true) && !output.is_json() {
                output.warn(&format!("warning: trying again, because {}", error.cause_first()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn print_news(&mut self, set: &ChangeSet, output: &mut Output) -> io::Result<()> {
        let verdict = set.release.as_ref().map(|release| release.verdict());
        let words = text::reason(set).replace(|c: char| c.is_ascii_digit() || c == '.', "");
        let latest = (set.reviews.len(), verdict.unwrap_or_default(), words);
        let before = std::mem::replace(&mut self.printed, latest);
        if before == self.printed {
            return Ok(());
        }
        if output.is_json() {
            return output.json(&Summary::of(set));
        }
        // The record also has the steps that began and ended between two reads.
        let steps = set.reviews.iter().skip(before.0);
        for step in steps.filter(|step| step.kind != NotificationKind::Approved) {
            let (time, author) = (utc(step.time_unix_ms), author_text(&step.author));
            // The error with which the command ends has the reason of a withdrawal.
            let comment = if step.kind == NotificationKind::Withdrawn {
                ""
            } else {
                &step.comment
            };
            let colon = if comment.is_empty() { "" } else { ": " };
            let (kind, comment) = (step.kind.name(), printable(comment));
            output.line(&format!("{time}  {kind} by {author}{colon}{comment}"))?;
        }
        if set.state != ChangeSetState::Releasing {
            return output.line(&text::heading(set));
        }
        let (position, reason) = (position(set), printable(text::reason(set)));
        output.line(&format!("{}  {position}: {reason}", utc(now())))
    }
}
