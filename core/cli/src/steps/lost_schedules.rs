//! Warns of the scheduled change sets that will not start, because the user who has scheduled them was deleted or has
//! a new password. The store ends such schedules so that none outlasts a stolen password.

use cfgstore_client::{ChangeSet, Client, NotificationKind};

use crate::output::Output;

/// The change sets whose start one user has scheduled.
pub struct SchedulesOfUser(Vec<i64>);

impl SchedulesOfUser {
    /// Call this before the user changes, because that may end the client's own login. etcd has no
    /// schedules, so a failed call counts as an empty list.
    pub async fn find(client: &Client, user: &str) -> SchedulesOfUser {
        let sets = client.scheduled_change_sets().await.unwrap_or_default();
        let own = sets.iter().filter(|set| scheduler_of(set) == Some(user));
        SchedulesOfUser(own.map(|set| set.id).collect())
    }

    pub fn warn_that_they_are_lost(&self, output: &mut Output) {
        for id in &self.0 {
            output.warn(&format!(
                "warning: change set {id} will miss its start, because this user has scheduled it; to keep it, \
                 repeat `cfgctl change schedule` with the same times"
            ));
        }
    }
}

/// Returns the user with whose rights a change set will start, if it waits for its start.
fn scheduler_of(set: &ChangeSet) -> Option<&str> {
    set.schedule.as_ref()?;
    let scheduling = set
        .reviews
        .iter()
        .rfind(|review| review.kind == NotificationKind::Scheduled)?;
    Some(&scheduling.author.user)
}
