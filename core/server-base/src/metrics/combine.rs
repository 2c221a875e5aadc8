//! Shortens a page by combining the series of several PHP pools.
//!
//! A combined series has a label of its own. No count therefore moves into an existing series, where it would
//! look like a burst, and the sum over all pools stays the same.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::catalog::{
    PHP_DECODES, PHP_DURATION, PHP_ERRORS, PHP_EXCEPTIONS, PHP_MEMORY, PHP_PROCESSES, PHP_READS,
    PHP_REQUESTS, PHP_REVISION, PHP_VIEW_AGE,
};
use super::metric::{Family, Metric, Samples, Series, Value};

/// No pool has this name, because it contains a colon.
const ALL_POOLS: &str = "all:pools";

/// The order in which metrics are combined: first those with many samples, and last those that an alert needs.
static STAGES: [&[&[&Metric]]; 2] = [
    &[&[&PHP_EXCEPTIONS], &[&PHP_MEMORY], &[&PHP_DURATION]],
    &[
        &[&PHP_READS, &PHP_DECODES],
        &[&PHP_PROCESSES, &PHP_REVISION, &PHP_VIEW_AGE],
        &[&PHP_REQUESTS, &PHP_ERRORS],
    ],
];

/// Removes at least `excess` samples, or as many as possible.
pub(super) fn pools(samples: &mut Samples, mut excess: usize) {
    // The rule with the most pools loses detail first. `None` combines the pools of all rules.
    let rules = rules_by_size(samples);
    for stage in STAGES {
        for rule in rules.iter().map(|rule| Some(rule.as_str())).chain([None]) {
            for metrics in stage {
                if excess == 0 {
                    return;
                }
                for family in samples.families_mut() {
                    if metrics.iter().any(|metric| metric.name == family.metric.name) {
                        let before = family.sample_count();
                        combine(family, rule);
                        excess = excess.saturating_sub(before - family.sample_count());
                    }
                }
            }
        }
    }
}

/// Returns the start of a pool's name up to the slash after its rule. It is empty for the main mirror.
fn rule_of(series: &Series) -> &str {
    series.labels[0].1.trim_end_matches(|character| character != '/')
}

/// Returns the rules that have several pools.
fn rules_by_size(samples: &Samples) -> Vec<String> {
    let mut sizes = BTreeMap::<&str, usize>::new();
    let requests = samples
        .families()
        .iter()
        .filter(|family| family.metric.name == PHP_REQUESTS.name);
    for series in requests.flat_map(|family| &family.series) {
        *sizes.entry(rule_of(series)).or_default() += 1;
    }
    let mut rules = Vec::from_iter(sizes.into_iter().filter(|(_, pools)| *pools > 1));
    rules.sort_by_key(|(_, pools)| Reverse(*pools));
    rules.into_iter().map(|(rule, _)| rule.to_owned()).collect()
}

fn combine(family: &mut Family, rule: Option<&str>) {
    let name = format!("{}{ALL_POOLS}", rule.unwrap_or_default());
    let mut combined = Vec::<Series>::new();
    for mut series in family
        .series
        .extract_if(.., |series| rule.is_none_or(|rule| rule == rule_of(series)))
    {
        series.labels[0].1.clone_from(&name);
        match combined.iter_mut().find(|known| known.labels == series.labels) {
            Some(known) => add(family.metric, &mut known.value, series.value),
            None => combined.push(series),
        }
    }
    family.series.append(&mut combined);
}

fn add(metric: &Metric, total: &mut Value, value: Value) {
    match (total, value) {
        (Value::Number(total), Value::Number(value)) => {
            *total = match metric.name {
                name if name == PHP_REVISION.name => total.min(value),
                name if name == PHP_VIEW_AGE.name => total.max(value),
                _ => *total + value,
            };
        }
        (Value::Histogram(total), Value::Histogram(value)) => {
            // The page adds up the buckets, which must not overflow if workers have forged them.
            let max = u64::MAX / total.counts.len() as u64;
            for (count, more) in total.counts.iter_mut().zip(value.counts) {
                *count = (*count + more).min(max);
            }
            total.sum += value.sum;
        }
        _ => unreachable!("the series of a metric have one kind"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_rule_loses_detail_first() {
        for (excess, expected) in [
            (0, "a=1 b=1 r/a=1 r/b=1 r/c=1 s/a=1"),
            (2, "a=1 b=1 s/a=1 r/all:pools=3"),
            (3, "s/a=1 r/all:pools=3 all:pools=2"),
            (99, "all:pools=6"),
        ] {
            let mut samples = Samples::default();
            for pool in ["a", "b", "r/a", "r/b", "r/c", "s/a"] {
                samples.add(&PHP_REQUESTS, &[pool], 1.0);
            }
            pools(&mut samples, excess);
            let found = samples.families()[0]
                .series
                .iter()
                .map(|series| match series.value {
                    Value::Number(number) => format!("{}={number}", series.labels[0].1),
                    Value::Histogram(_) => unreachable!(),
                });
            assert_eq!(Vec::from_iter(found).join(" "), expected);
        }
    }
}
