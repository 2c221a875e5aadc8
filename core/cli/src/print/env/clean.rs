//! Prints the plan of `cfgctl env clean`: for each of a site's dotenv files, which variables it loses, and which stay
//! and why.

use std::collections::BTreeMap;

use cfgstore_site::clean::{CleanPlan, DotenvFile, KeepReason, SkipReason};
use cfgstore_site::wording::describe_clean_checks;
use serde_json::json;

use crate::failure::Failure;
use crate::output::Output;

const NAMES_PER_LINE: usize = 5;

pub fn print_plan(cleaning: &CleanPlan<'_>, output: &mut Output) -> Result<(), Failure> {
    let caches = Vec::from_iter(cleaning.caches().iter().map(|cache| cache.display().to_string()));
    let mut lines = Vec::from_iter(cleaning.files.iter().flat_map(file_lines));
    lines.extend(
        caches
            .iter()
            .map(|cache| format!("{cache}\n  remove  this unused cache, which has the secrets")),
    );

    let object = |file: &DotenvFile| {
        json!({
            "file": file.real_path().to_string_lossy(),
            "removed": file.removed_names(),
            "kept": Vec::from_iter(kept_by_reason(file).into_values().flatten()),
            "spared": file.spared.as_ref().map(ToString::to_string),
        })
    };
    let files = Vec::from_iter(cleaning.files.iter().map(object));
    output.print(lines.join("\n"), json!({"files": files, "caches": caches}))
}

/// Groups the variables that stay in a file by the reason. A variable without a reason is removed.
fn kept_by_reason(file: &DotenvFile) -> BTreeMap<KeepReason, Vec<&str>> {
    let mut kept = BTreeMap::<KeepReason, Vec<&str>>::new();
    for (name, reason) in &file.names {
        if let Some(reason) = reason {
            kept.entry(*reason).or_default().push(name);
        }
    }
    kept
}

fn file_lines(file: &DotenvFile) -> Vec<String> {
    let path = file.real_path().display();
    match &file.spared {
        // The error names the target of a symlink, so the line names the symlink.
        Some(SkipReason::Unreadable(error)) => {
            return vec![format!("{} stays, because {error}", file.path.display())];
        }
        Some(reason) => return vec![format!("{path} stays, because {reason}")],
        None => {}
    }

    let mut lines = vec![path.to_string()];
    for names in file.removed_names().chunks(NAMES_PER_LINE) {
        lines.push(format!("  remove  {}", names.join(" ")));
    }
    for (reason, names) in kept_by_reason(file) {
        lines.push(format!("  keep    {}, because {reason}", names.join(" ")));
    }
    lines
}

/// Says where the checks have looked, and reminds of the readers that none can find.
pub fn print_unchecked_readers(cleaning: &CleanPlan<'_>, output: &mut Output) -> Result<(), Failure> {
    if !output.is_json() {
        output.line(&describe_clean_checks(cleaning))?;
        output.line("Tests, tools that the link does not name, programs other than PHP, and unlinked applications or hosts that share these files lose these lines, so give tests their own values, such as Laravel's APP_KEY. The application's own backups keep the old files, and its new ones lack the moved values, so their restore may fail: try one.")?;
    }
    Ok(())
}
