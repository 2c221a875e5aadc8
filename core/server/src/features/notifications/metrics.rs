//! Metrics of notification rules. Only the leader sends notifications, but every member exports the series so
//! that they survive elections.

use super::Notifier;

use cfgstore_server_base::metrics::{Collector, Samples, catalog};

impl Collector for Notifier {
    fn collect(&self, samples: &mut Samples) {
        let state = self.ctx.member.state();
        let is_leader = self.ctx.member.status().is_leader;
        for (name, rule) in state.notifications() {
            let stats = self.stats.of(name);
            // The error of a former leader is obsolete.
            let is_failing = is_leader && stats.last_error.is_some();
            // The lag is the number of revisions that the rule has yet to handle.
            let lag = state.revision() - rule.done_through_revision;
            samples.add(&catalog::NOTIFICATIONS_DELIVERED, &[name], stats.deliveries);
            samples.add(&catalog::NOTIFICATIONS_FAILED, &[name], stats.failures);
            samples.add(&catalog::NOTIFICATIONS_FAILING, &[name], is_failing);
            samples.add(
                &catalog::NOTIFICATIONS_DEAD_LETTERS,
                &[name],
                rule.dead_letters.len(),
            );
            samples.add(&catalog::NOTIFICATIONS_LAG, &[name], lag);
        }
    }
}
