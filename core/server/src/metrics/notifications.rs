//! Metrics of notification rules. Only the leader sends notifications, but every member exports the series so
//! that they survive elections.

use super::page::Page;
use crate::context::Context;
use crate::tasks::notify::RuleStats;

pub(super) fn write(page: &mut Page, ctx: &Context) {
    let is_leader = ctx.member.status().is_leader;
    let state = ctx.member.state();
    let rules: Vec<_> = state
        .notifications()
        .map(|(name, known)| {
            let mut stats = ctx.notifier.stats.of(name);
            // The error of a former leader is obsolete.
            stats.last_error = stats.last_error.filter(|_| is_leader);
            (name, known, stats)
        })
        .collect();
    if rules.is_empty() {
        return;
    }
    let mut of_stats = |name: &str, kind, help, value: fn(&RuleStats) -> u64| {
        page.family(name, kind, help);
        for (rule, _, stats) in &rules {
            page.sample(name, &[("rule", rule)], value(stats));
        }
    };
    of_stats(
        "cfgstore_notifications_delivered_total",
        "counter",
        "Number of notifications delivered.",
        |stats| stats.deliveries,
    );
    of_stats(
        "cfgstore_notifications_failed_total",
        "counter",
        "Number of failed delivery attempts.",
        |stats| stats.failures,
    );
    of_stats(
        "cfgstore_notifications_failing",
        "gauge",
        "Whether the last delivery attempt failed.",
        |stats| u64::from(stats.last_error.is_some()),
    );
    let name = "cfgstore_notifications_dead_letters";
    page.family(
        name,
        "gauge",
        "Number of abandoned notifications kept as dead letters.",
    );
    for (rule, known, _) in &rules {
        page.sample(name, &[("rule", rule)], known.dead_letters.len());
    }
    let name = "cfgstore_notifications_lag_revisions";
    page.family(
        name,
        "gauge",
        "Number of revisions that the rule has not processed yet.",
    );
    for (rule, known, _) in &rules {
        page.sample(
            name,
            &[("rule", rule)],
            state.revision() - known.done_through_revision,
        );
    }
}
