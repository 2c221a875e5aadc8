//! Compares two versions of a text for `cfgctl edit`, and writes both into one text with conflict markers.

pub const OURS_MARKER: &str = "<<<<<<< your edit";
pub const THEIRS_MARKER: &str = ">>>>>>> the store";

/// Two texts as the lines that both begin with, the lines of each that follow, and the lines that both end with.
pub struct LineComparison<'a> {
    start: Vec<&'a str>,
    pub different: [Vec<&'a str>; 2],
    end: Vec<&'a str>,
}

impl<'a> LineComparison<'a> {
    /// Splits off the common start and end. Everything between them counts as different.
    pub fn of(texts: [&'a str; 2]) -> LineComparison<'a> {
        let [mut first, mut second] = texts.map(|text| text.split_terminator('\n').collect::<Vec<_>>());

        let same_at_start = first.iter().zip(&second).take_while(|(a, b)| a == b).count();
        second.drain(..same_at_start);
        let start = first.drain(..same_at_start).collect();

        let from_end = first.iter().rev().zip(second.iter().rev());
        let same_at_end = from_end.take_while(|(a, b)| a == b).count();
        second.truncate(second.len() - same_at_end);
        let end = first.split_off(first.len() - same_at_end);

        LineComparison {
            start,
            different: [first, second],
            end,
        }
    }

    /// Returns one text that has both versions between git's conflict markers.
    pub fn with_conflict_markers(&self) -> String {
        let [mine, theirs] = &self.different;
        let parts: [&[&str]; 8] = [
            &self.start,
            &[OURS_MARKER],
            mine,
            &["======="],
            theirs,
            &[THEIRS_MARKER],
            &self.end,
            &[""],
        ];
        parts.concat().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_different_lines_are_marked() {
        let marked = LineComparison::of(["a\nb\na\n", "a\na\n"]).with_conflict_markers();
        assert_eq!(
            marked,
            format!("a\n{OURS_MARKER}\nb\n=======\n{THEIRS_MARKER}\na\n")
        );
    }
}
