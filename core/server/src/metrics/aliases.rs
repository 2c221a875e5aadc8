//! Writes two metrics of the [`catalog`] a second time, under the names that earlier releases gave them.
//!
//! Dashboards and alerts use those names, so they stay on the page `/metrics`. They are not pushed to collectors.

use super::catalog;
use super::metric::{Samples, Value};
use super::page::Page;

pub(super) fn write(page: &mut Page, samples: &Samples) {
    let version = env!("CARGO_PKG_VERSION");
    page.info("cfgstore_version", "Version of cfgstored.", "version", version);

    // Copy each series of the metric for failing notification rules.
    let mut families = samples.families().iter();
    if let Some(failing) =
        families.find(|family| std::ptr::eq(family.metric, &catalog::NOTIFICATIONS_FAILING))
    {
        let name = "cfgstore_notifications_in_trouble";
        page.family(name, "gauge", failing.metric.help);
        for series in &failing.series {
            if let Value::Number(number) = series.value {
                page.sample(name, &series.labels(), number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_has_its_state_under_the_other_name() {
        let mut samples = Samples::default();
        let mut page = Page::default();
        samples.add(&catalog::NOTIFICATIONS_FAILING, &["mail"], true);
        samples.add(&catalog::NOTIFICATIONS_FAILING, &["site"], false);
        write(&mut page, &samples);
        let expected = "cfgstore_notifications_in_trouble{rule=\"mail\"} 1\n\
                        cfgstore_notifications_in_trouble{rule=\"site\"} 0\n";
        assert!(page.into_text().ends_with(expected));
    }
}
