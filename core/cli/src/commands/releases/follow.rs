//! `--follow` of `cfgctl release` prints the progress of a gradual release until it ends. The exit code tells a
//! pipeline whether the change was published.
//!
//! A release gives the values of a change set (a stored proposal) to more readers in each step. The server's verdict
//! says how the present step is going, and the change set records each event in its `reviews`.

use std::io;
use std::time::{Duration, Instant};

use cfgstore_client::{ChangeSet, ChangeSetState, Client, NotificationKind, ReleaseVerdict, cause};
use cfgstore_common::printable;
use tokio::time::sleep;

use super::text;
use crate::arguments::Follow;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::author::author_text;
use crate::print::change_set::json::ChangeSetSummary;
use crate::print::change_set::text::format_release_step;
use crate::signals::Signals;
use crate::time::{now, utc};

/// How often the release is read. Its counts and verdicts are not keys, so they cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct ReleaseFollower<'a> {
    client: &'a Client,
    id: i64,
    /// How long the store may be unreachable before the command fails.
    outage_timeout: Duration,
    /// The state as it was last printed.
    last_printed: ProgressSummary,
}

/// The part of a release's state whose change deserves a new line.
#[derive(Default, PartialEq)]
struct ProgressSummary {
    /// The number of events that the change set has recorded.
    events: usize,
    verdict: ReleaseVerdict,
    /// The reason for the verdict without its numbers, which change all the time.
    reason_without_numbers: String,
}

impl<'a> ReleaseFollower<'a> {
    pub fn new(client: &'a Client, id: i64, follow: &Follow) -> ReleaseFollower<'a> {
        ReleaseFollower {
            client,
            id,
            outage_timeout: Duration::from_millis(follow.give_up_after_ms),
            last_printed: Default::default(),
        }
    }

    /// Follows the release to its end, and succeeds only if the change set is published. `started` is the response to
    /// the start of the release, if this command has started it.
    pub async fn run(mut self, started: Option<ChangeSet>, output: &mut Output) -> Result<(), Failure> {
        let id = self.id;
        let mut signals = Signals::new()?;
        tokio::select! {
            ended = self.poll_until_finished(started, output) => ended,
            signal = signals.next() => Err(Failure::interrupted(
                signal,
                cause!("interrupted, but release {id} continues").hint(format!(
                    "follow it with `cfgctl release status {id} --follow`, or end it with \
                     `cfgctl release withdraw {id}`"
                )),
            )),
        }
    }

    async fn poll_until_finished(
        &mut self,
        started: Option<ChangeSet>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let id = self.id;
        let mut set = match started {
            Some(set) => set,
            None => self.read_with_retries(output).await?,
        };
        let proposed_unix_ms = set.time_unix_ms;
        loop {
            // A failure to print is ignored. cfgctl exits with 0 if its standard output is closed, and a pipeline would
            // take that for a publication.
            let _ = self.print_progress(&set, output);
            match set.state {
                ChangeSetState::Published => return Ok(()),
                ChangeSetState::Releasing => sleep(POLL_INTERVAL).await,
                _ => {
                    let reason = printable(text::verdict_reason(&set));
                    return Err(Failure::withdrawn(&format!(
                        "release {id} was withdrawn: {reason}"
                    )));
                }
            }
            set = self.read_with_retries(output).await?;
            // A restored or new store may reuse the id. The time of the proposal tells the two change sets apart.
            if set.time_unix_ms != proposed_unix_ms {
                return Err(Failure::internal(
                    cause!("the store was replaced, and release {id} is now that of another change set")
                        .hint("propose the change again"),
                ));
            }
        }
    }

    /// Reads the release. It retries for `outage_timeout`, to outlast an election or a restart.
    async fn read_with_retries(&self, output: &mut Output) -> Result<ChangeSet, Failure> {
        let began = Instant::now();
        let mut has_warned = false;
        loop {
            let error = match self.client.release_status(self.id).await {
                Err(error) if error.retryable() => error,
                result => return Ok(result?),
            };
            if began.elapsed() >= self.outage_timeout {
                let context = format!("release {} may still run, but its state is unknown", self.id);
                return Err(Failure::from(error).explained(&context));
            }
            if !has_warned && !output.is_json() {
                output.warn(&format!("warning: trying again, because {}", error.cause_first()));
            }

            has_warned = true;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints the new events and the present state, unless nothing has changed since the last call.
    fn print_progress(&mut self, set: &ChangeSet, output: &mut Output) -> io::Result<()> {
        let verdict = set.release.as_ref().map(|release| release.verdict());
        let latest = ProgressSummary {
            events: set.reviews.len(),
            verdict: verdict.unwrap_or_default(),
            reason_without_numbers: text::verdict_reason(set).replace(
                |character: char| character.is_ascii_digit() || character == '.',
                "",
            ),
        };
        let before = std::mem::replace(&mut self.last_printed, latest);
        if before == self.last_printed {
            return Ok(());
        }
        if output.is_json() {
            return output.json(&ChangeSetSummary::of(set));
        }

        // Print each event since the last call, so that a step which began and ended between two reads is not missed.
        let steps = set.reviews.iter().skip(before.events);
        for step in steps.filter(|step| step.kind != NotificationKind::Approved) {
            let time = utc(step.time_unix_ms);
            let author = author_text(&step.author);
            // The error with which the command ends has the reason of a withdrawal.
            let comment = if step.kind == NotificationKind::Withdrawn {
                ""
            } else {
                &step.comment
            };
            let colon = if comment.is_empty() { "" } else { ": " };
            let kind = step.kind.name();
            let comment = printable(comment);
            output.line(&format!("{time}  {kind} by {author}{colon}{comment}"))?;
        }

        if set.state != ChangeSetState::Releasing {
            return output.line(&text::format_heading(set));
        }
        let position = format_release_step(set);
        let reason = printable(text::verdict_reason(set));
        output.line(&format!("{}  {position}: {reason}", utc(now())))
    }
}
