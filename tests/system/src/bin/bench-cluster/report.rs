//! Prints the tables, and counts the targets that are met and missed.

use crate::usage::Memory;

/// How the first figure of a row is judged.
#[derive(Clone, Copy)]
pub enum Goal {
    /// The figures are not compared.
    Unrated,
    /// Lower is better. The target, if any, is the highest ratio to the best other figure.
    Lower(Option<f64>),
    /// Higher is better. The target, if any, is the lowest ratio to the best other figure.
    Higher(Option<f64>),
    /// The target is a limit in the row's unit.
    Within(f64),
}

impl Goal {
    fn ratio(self, figures: &[f64]) -> Option<f64> {
        let best = match self {
            Goal::Unrated => return None,
            Goal::Higher(_) => f64::max,
            Goal::Lower(_) | Goal::Within(_) => f64::min,
        };
        Some(figures[0] / figures[1..].iter().copied().reduce(best)?)
    }

    /// Returns the target as text and whether it is met, or `None` if there is nothing to judge.
    fn verdict(self, figures: &[f64]) -> Option<(String, bool)> {
        match (self, self.ratio(figures)) {
            (Goal::Lower(Some(limit)), Some(ratio)) => Some((format!("≤ {limit:.2}×"), ratio <= limit)),
            (Goal::Higher(Some(limit)), Some(ratio)) => Some((format!("≥ {limit:.2}×"), ratio >= limit)),
            (Goal::Within(limit), _) => Some((format!("≤ {limit}"), figures[0] <= limit)),
            _ => None,
        }
    }
}

#[derive(Default)]
pub struct Report {
    has_targets: bool,
    title: String,
    /// The title of the table of each target that is met.
    met: Vec<String>,
    missed: Vec<String>,
    /// The titles of the tables that show failed calls.
    with_failures: Vec<String>,
}

impl Report {
    /// Without `has_targets`, the report shows only figures and ratios.
    pub fn new(has_targets: bool) -> Report {
        Report {
            has_targets,
            ..Report::default()
        }
    }

    /// Starts a table.
    pub fn table(&mut self, title: &str, columns: &[impl AsRef<str>]) {
        self.title = title.to_owned();
        print!("\n{title:<50}");
        for column in columns {
            print!("{:>13}", column.as_ref());
        }
        println!();
    }

    /// Prints one figure for each column.
    pub fn row(&mut self, label: &str, goal: Goal, figures: &[f64]) {
        print!("  {label:<48}");
        for &figure in figures {
            print!("{:>13}", rounded(figure));
        }
        let ratio = goal
            .ratio(figures)
            .map_or_else(String::new, |ratio| format!("{ratio:>9.3}×"));
        let Some((target, is_met)) = goal.verdict(figures).filter(|_| self.has_targets) else {
            println!("{ratio}");
            return;
        };
        println!("{ratio}  {target:<8} {}", if is_met { "met" } else { "MISSED" });
        if is_met {
            self.met.push(self.title.clone());
        } else {
            self.missed.push(format!(
                "{}: {label}: {}{ratio}  {target}",
                self.title,
                rounded(figures[0])
            ));
        }
    }

    /// Prints the median of a figure over the rounds of each column.
    pub fn medians<T>(&mut self, label: &str, goal: Goal, columns: &[Vec<T>], figure: fn(&T) -> f64) {
        let medians = columns
            .iter()
            .map(|rounds| median(rounds.iter().map(figure).collect()));
        self.row(label, goal, &Vec::from_iter(medians));
    }

    /// Prints the medians of memory. The target applies to resident memory.
    pub fn memory(&mut self, target: Option<f64>, columns: &[Vec<Memory>]) {
        self.medians("resident memory, MiB", Goal::Lower(target), columns, |memory| {
            memory.resident_mib
        });
        self.medians("anonymous memory, MiB", Goal::Lower(None), columns, |memory| {
            memory.anonymous_mib
        });
        self.medians(
            "peak of resident memory, MiB",
            Goal::Lower(None),
            columns,
            |memory| memory.peak_mib,
        );
    }

    /// Prints the number of failed calls of each column, if there are any. A failed call of the first column voids
    /// the targets of the table, because the figures cover only successful calls.
    pub fn failures(&mut self, counts: impl IntoIterator<Item = u64>) {
        let counts = Vec::from_iter(counts.into_iter().map(|count| count as f64));
        if counts.iter().any(|&count| count > 0.0) {
            self.row("FAILED calls", Goal::Unrated, &counts);
            self.with_failures.push(self.title.clone());
        }
        if counts[0] > 0.0 {
            let void = self.met.extract_if(.., |title| *title == self.title);
            self.missed
                .extend(void.map(|title| format!("{title}: a target is void, because calls failed")));
        }
    }

    pub fn print_summary(&self) {
        for missed in &self.missed {
            println!("MISSED  {missed}");
        }
        if self.with_failures.is_empty() {
            println!("No call failed unexpectedly.");
        } else {
            println!("Calls FAILED in: {}", self.with_failures.join("; "));
        }
        let (met, missed) = (self.met.len(), self.missed.len());
        println!("{met} of {} targets met, {missed} missed", met + missed);
    }
}

fn rounded(figure: f64) -> String {
    let decimals = match figure {
        _ if figure.fract() == 0.0 => 0,
        ..10.0 => 2,
        10.0..100.0 => 1,
        _ => 0,
    };
    format!("{figure:.decimals$}")
}

/// Every plan has an odd number of rounds.
fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_unstable_by(f64::total_cmp);
    figures[figures.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failures_of_the_first_column_void_its_targets() {
        let mut report = Report::new(true);
        for (title, failures) in [("a", [0, 1]), ("b", [1, 0])] {
            report.table(title, &["ours", "peer"]);
            report.row("figure", Goal::Lower(Some(1.0)), &[1.0, 2.0]);
            report.failures(failures);
        }
        assert_eq!((report.met, report.missed.len()), (vec!["a".to_owned()], 1));
    }

    #[test]
    fn targets_refer_to_the_best_peer() {
        let is_met = |goal: Goal, figures: &[f64]| goal.verdict(figures).map(|(_, is_met)| is_met);
        assert_eq!(is_met(Goal::Lower(Some(0.25)), &[1.0, 8.0, 4.0]), Some(true));
        assert_eq!(is_met(Goal::Lower(Some(0.25)), &[1.0, 8.0, 3.0]), Some(false));
        assert_eq!(is_met(Goal::Higher(Some(3.0)), &[9.0, 1.0, 3.0]), Some(true));
        assert_eq!(is_met(Goal::Higher(Some(3.0)), &[9.0, 1.0, 4.0]), Some(false));
        assert_eq!(is_met(Goal::Lower(Some(0.25)), &[1.0]), None);
        assert_eq!(is_met(Goal::Within(50.0), &[51.0]), Some(false));
    }
}
