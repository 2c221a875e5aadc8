//! Prints the tables of `cfgctl service`: services, their instances, and the health checks of those.

use std::io;

use cfgstore_client::services::{CheckState, Instance};

use super::stored::ServiceSummary;
use crate::output::Output;

pub fn print_services(services: &[ServiceSummary], output: &mut Output) -> io::Result<()> {
    let row = |service: &ServiceSummary| {
        let counts = [service.passing, service.warning, service.critical];
        let [passing, warning, critical] = counts.map(|count| count.to_string());
        let tags = Vec::from_iter(service.tags.iter().map(String::as_str));
        [service.name.clone(), passing, warning, critical, tags.join(",")]
    };
    let titles = ["SERVICE", "PASSING", "WARNING", "CRITICAL", "TAGS"];
    print_table(titles, services.iter().map(row), output)
}

pub fn print_instances(instances: &[Instance], output: &mut Output) -> io::Result<()> {
    let row = |instance: &Instance| {
        let host = match &*instance.datacenter {
            "" => instance.host.clone(),
            datacenter => format!("{datacenter}/{}", instance.host),
        };
        let meta = instance
            .meta
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        [
            instance.id.clone(),
            host,
            instance.endpoint(),
            instance.status.name().to_owned(),
            instance.weight().to_string(),
            instance.tags.join(","),
            Vec::from_iter(meta).join(","),
        ]
    };
    let titles = ["ID", "HOST", "ADDRESS", "STATUS", "WEIGHT", "TAGS", "META"];
    print_table(titles, instances.iter().map(row), output)
}

/// Prints a row for each check, and one for an instance without any.
pub fn print_checks(instances: &[Instance], output: &mut Output) -> io::Result<()> {
    let row = |instance: &Instance, check: Option<&CheckState>| {
        // The last column has the check's output, or else its notes.
        let mut texts = check
            .into_iter()
            .flat_map(|check| [check.output.trim(), check.notes.trim()]);
        [
            instance.id.clone(),
            instance.service.clone(),
            instance.endpoint(),
            check
                .map_or(instance.status, |check| check.status)
                .name()
                .to_owned(),
            check.map(|check| check.id.clone()).unwrap_or_default(),
            check.map(|check| check.kind.clone()).unwrap_or_default(),
            texts.find(|text| !text.is_empty()).unwrap_or_default().to_owned(),
        ]
    };
    let rows = instances.iter().flat_map(|instance| {
        let without_check = instance.checks.is_empty().then_some(None);
        let checks = instance.checks.iter().map(Some).chain(without_check);
        checks.map(move |check| row(instance, check))
    });
    print_table(
        ["ID", "SERVICE", "ADDRESS", "STATUS", "CHECK", "KIND", "OUTPUT"],
        rows,
        output,
    )
}

/// Prints a table with titles, and a dash in each empty cell.
fn print_table<const N: usize>(
    titles: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    output: &mut Output,
) -> io::Result<()> {
    let filled = rows.map(|row| row.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }));
    output.table("", [titles.map(str::to_owned)].into_iter().chain(filled))
}
