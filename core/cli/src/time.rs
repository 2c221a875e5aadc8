//! Parses and formats times: RFC 3339 timestamps, dates and ages.

use std::time::Duration;

pub use cfgstore_write_warnings::utc;
use chrono::{DateTime, Utc};

/// Milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time(pub i64);

/// The start of a history query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Since {
    Revision(i64),
    Time(Time),
}

/// Parses the argument of `--since`.
pub fn since(text: &str) -> Result<Since, String> {
    match text.parse::<i64>() {
        Ok(revision) if revision > 0 => Ok(Since::Revision(revision)),
        Ok(_) => Err("revisions begin at 1".to_owned()),
        Err(_) => time(text).map(Since::Time),
    }
}

/// Parses a date, a timestamp, or an age relative to now.
pub fn time(text: &str) -> Result<Time, String> {
    let ago = |secs: u64| now().saturating_sub_unsigned(secs.saturating_mul(1000));
    match age(text) {
        Some(secs) => Some(Time(ago(secs))),
        None => rfc3339(text).map(Time),
    }
    .ok_or_else(|| "expected 2026-01-31, 2026-01-31T12:00:00Z, or an age such as 90m, 12h, 7d".to_owned())
}

/// Parses a timestamp whose seconds may be missing. The zone must not, because the members may be in another one.
pub fn with_zone(text: &str) -> Result<Time, &'static str> {
    let time = DateTime::parse_from_rfc3339(text)
        .or_else(|_| DateTime::parse_from_str(&text.replacen(' ', "T", 1), "%Y-%m-%dT%H:%M%#z"));
    time.map(|time| Time(time.timestamp_millis())).map_err(|_| {
        "expected a time with its zone, such as 2027-03-01T02:00+01:00; `date -Iminutes -d 'tomorrow 2:00'` prints one"
    })
}

/// Returns the milliseconds since 1970.
pub fn now() -> i64 {
    Utc::now().timestamp_millis()
}

/// Returns today's date in UTC, such as 2026-11-30.
pub fn today() -> String {
    date(now())
}

fn date(unix_ms: i64) -> String {
    let mut time = utc(unix_ms);
    time.truncate(time.find('T').unwrap_or(time.len()));
    time
}

/// Parses the argument of `--max-age` into seconds.
pub fn max_age(text: &str) -> Result<u64, String> {
    age(text)
        .filter(|secs| *secs > 0)
        .ok_or_else(|| "expected an age such as 90d, 12h, 30m, 45s".to_owned())
}

/// Parses whole seconds that are written with a unit.
fn age(text: &str) -> Option<u64> {
    let age = duration(text).ok().filter(|_| text != "0")?;
    (age.subsec_nanos() == 0).then_some(age.as_secs())
}

/// Formats an age in the largest unit that divides it.
pub fn age_text(secs: u64) -> String {
    for (unit, name) in [(86_400, 'd'), (3600, 'h'), (60, 'm')] {
        if secs > 0 && secs.is_multiple_of(unit) {
            return format!("{}{name}", secs / unit);
        }
    }
    format!("{secs}s")
}

/// Parses a duration such as `250ms`, `1h30m` or `2d`: Go's syntax, after any whole weeks and days.
pub fn duration(text: &str) -> Result<Duration, String> {
    let parse = || {
        let (mut secs, mut rest) = (0u64, text);
        for (unit, unit_secs) in [('w', 7 * 86_400), ('d', 86_400)] {
            if let Some((count, after)) = rest.split_once(unit) {
                let count: u64 = count.parse().ok().filter(|_| !count.starts_with('+'))?;
                (secs, rest) = (secs.checked_add(count.checked_mul(unit_secs)?)?, after);
            }
        }
        let rest = match rest {
            "" if !text.is_empty() => Duration::ZERO,
            _ => cfgstore_common::duration::parse(rest).ok()?,
        };
        Duration::from_secs(secs).checked_add(rest)
    };
    parse().ok_or_else(|| format!("{text:?} is not a duration; write it as in 90s, 5m, 1h30m or 7d"))
}

/// Parses a [`duration`] into milliseconds.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    duration(text).map(|parsed| parsed.as_millis().try_into().unwrap_or(u64::MAX))
}

/// Formats milliseconds in the largest unit that divides them.
pub fn duration_text(duration_ms: u64) -> String {
    match duration_ms.is_multiple_of(1000) {
        true => age_text(duration_ms / 1000),
        false => format!("{duration_ms}ms"),
    }
}

/// Parses an RFC 3339 timestamp, or a date as midnight UTC, into milliseconds since 1970.
fn rfc3339(text: &str) -> Option<i64> {
    let time = DateTime::parse_from_rfc3339(text)
        .or_else(|_| DateTime::parse_from_rfc3339(&format!("{text}T00:00:00Z")));
    Some(time.ok()?.timestamp_millis())
}

/// The argument parser has already rejected negative and non-finite values.
pub fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_SECS: i64 = 86_400;

    #[test]
    fn timestamps_round_trip() {
        for (text, secs) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1969-12-31T23:59:59Z", -1),
            ("2000-02-29T12:34:56Z", 951_827_696),
            ("2026-11-26T14:41:59Z", 1_795_704_119),
            ("2100-03-01T00:00:00Z", 4_107_542_400),
            ("9999-12-31T23:59:59Z", 253_402_300_799),
        ] {
            assert_eq!(
                (utc(secs * 1000), rfc3339(text)),
                (text.to_owned(), Some(secs * 1000))
            );
        }
        assert_eq!(rfc3339("2026-11-26"), rfc3339("2026-11-26T00:00:00Z"));
        assert_eq!(
            rfc3339("2026-11-26T14:41:59.25+01:30"),
            Some((1_795_704_119 - 5400) * 1000 + 250)
        );
        for bad in [
            "",
            "2026",
            "2026-13-01",
            "2026-02-29",
            "2026-01-01T",
            "2026-01-01T12:00",
            "2026-01-01T24:00:00Z",
            "2026-01-01T12:00:00",
            "2026-01-01T12:00:00.Z",
            "+026-01-01",
            "2026-01-01T12:00:00+1:00",
            "2026-01-01Té",
        ] {
            assert_eq!(rfc3339(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_set_time_needs_its_zone() {
        for text in [
            "2027-03-01T02:00:00+01:00",
            "2027-03-01T02:00+01:00",
            "2027-03-01 02:00+0100",
            "2027-03-01T01:00Z",
            "2027-02-28T20:00-05",
        ] {
            assert_eq!(
                with_zone(text).map(|time| utc(time.0)).as_deref(),
                Ok("2027-03-01T01:00:00Z"),
                "{text}"
            );
        }
        for bad in [
            "2027-03-01",
            "2027-03-01T02:00",
            "2027-03-01T02:00:00",
            "2027-02-29T02:00Z",
            "2h",
        ] {
            assert!(with_zone(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dates_omit_the_time() {
        for (day, expected) in [
            (0, "1970-01-01"),
            (11_016, "2000-02-29"),
            (11_017, "2000-03-01"),
            (20_787, "2026-11-30"),
            (20_819, "2027-01-01"),
        ] {
            assert_eq!(date(day * DAY_SECS * 1000), expected, "{day}");
        }
    }

    #[test]
    fn ages_have_a_unit() {
        assert_eq!(max_age("90d"), Ok(90 * 86_400));
        assert_eq!(max_age("1w2d1h30m"), Ok(9 * 86_400 + 5400));
        assert!(time("0").is_err());
        for bad in [
            "",
            "d",
            "0d",
            "-1d",
            "+1d",
            "1y",
            "1d1w",
            "1500ms",
            "1",
            "99999999999999999999s",
            "1é",
        ] {
            assert!(max_age(bad).is_err(), "{bad}");
        }
        for text in ["90d", "36h", "90m", "45s"] {
            assert_eq!(age_text(age(text).unwrap()), text);
        }
        assert_eq!(since("12"), Ok(Since::Revision(12)));
        assert!(since("0").is_err() && since("-3").is_err());
    }
}
