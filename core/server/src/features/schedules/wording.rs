//! Says why a scheduled start or end has not taken place, in the comment of a step that the leader records.
//!
//! A change set, a proposal to change several keys, is published at its *start*. Its *end* restores the earlier values.
//! In the sentences, "it" is the change set.

use std::fmt;

use super::task::Obstacle;
use crate::features::change_sets::steps::because;

impl fmt::Display for Obstacle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sentences = match self {
            Obstacle::GraceOver => {
                "The cluster could not publish it within the grace period, for example during an outage. Schedule it again."
            }
            Obstacle::PeriodOver => {
                "The cluster was unavailable from its start to its end, so it never started."
            }
            Obstacle::HeldTooLong => {
                "It was held back until its time ran out, so it never started. Schedule it again."
            }
            Obstacle::Restored => {
                "The store was restored from a backup. Check that the change is still wanted, and schedule it again."
            }
            Obstacle::SchedulerWithoutUser => {
                "It was scheduled without a user, and authentication is enabled now. Schedule it again."
            }
            Obstacle::SchedulerLostAccess => {
                "Whoever scheduled it has lost the user, the password or the permission to read the keys."
            }
            // The details of a violation would take parts of the values to every notification rule.
            Obstacle::StartViolatesSchema => "A schema refuses a value. The change set shows which one.",
            Obstacle::EndViolatesSchema => {
                "A schema refuses a value. An attempt to revert the change set shows which one."
            }
            Obstacle::StoreFull => "The store is full.",
            Obstacle::Refused(status) => &because("It cannot go ahead", status),
        };
        formatter.write_str(sentences)
    }
}
