//! Numbers that preserve their digits.

/// A JSON number stored as text, so `1.10` stays `1.10` and long integers stay exact. Programs that read it
/// may have less precision; PHP uses 64-bit integers and floats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Number(String);

impl Number {
    /// Parses a JSON number. Returns `None` if it is invalid or overflows a 64-bit float, like `1e999`.
    pub fn of_json(text: &str) -> Option<Number> {
        let (mantissa, exponent) = match text.find(['e', 'E']) {
            Some(at) => (&text[..at], Some(&text[at + 1..])),
            None => (text, None),
        };
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = match unsigned.split_once('.') {
            Some((whole, fraction)) => (whole, Some(fraction)),
            None => (unsigned, None),
        };
        let exponent = exponent.map(|exponent| exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
        let is_json = digits(whole)
            && (whole == "0" || !whole.starts_with('0'))
            && fraction.is_none_or(digits)
            && exponent.is_none_or(digits);
        let fits = || text.parse::<f64>().is_ok_and(f64::is_finite);
        (is_json && fits()).then(|| Number(text.to_owned()))
    }

    /// Keeps a number of valid JSON, whatever its size.
    pub(crate) fn of_stored(text: &str) -> Number {
        Number(text.to_owned())
    }

    /// Like [`Number::of_json`], but also accepts `+5`, `.5` and `5.`. Leading zeros are rejected because
    /// formats disagree on their meaning.
    pub(crate) fn of_decimal(text: &str) -> Option<Number> {
        let unsigned = text.strip_prefix('+').unwrap_or(text);
        if unsigned.len() < text.len() && unsigned.starts_with('-') {
            return None;
        }
        let (sign, unsigned) = match unsigned.strip_prefix('-') {
            Some(unsigned) => ("-", unsigned),
            None => ("", unsigned),
        };
        let (mantissa, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
        let mantissa = match mantissa.split_once('.') {
            Some(("", "")) => return None,
            Some(("", fraction)) => format!("0.{fraction}"),
            Some((whole, "")) => format!("{whole}.0"),
            _ => mantissa.to_owned(),
        };
        Number::of_json(&format!("{sign}{mantissa}{exponent}"))
    }

    /// Parses an integer in the given base. Returns `None` if it is not a valid `i64`.
    pub(crate) fn of_digits(negative: bool, digits: &str, base: u32) -> Option<Number> {
        let value = i128::from_str_radix(digits, base).ok()?;
        let value = i64::try_from(if negative { -value } else { value }).ok()?;
        Some(Number(value.to_string()))
    }

    /// Returns the number if it is written as an integer that fits in an `i64`.
    pub(crate) fn as_integer(&self) -> Option<i64> {
        self.0.parse().ok()
    }

    /// Returns the number as JSON text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_numbers_keep_their_digits() {
        for good in [
            "0",
            "-0",
            "10",
            "1.10",
            "1e5",
            "1E+5",
            "-1.5e-7",
            "123456789012345678901234567890",
        ] {
            assert_eq!(Number::of_json(good).unwrap().as_str(), good);
        }
        for bad in [
            "", "-", "01", "+1", ".5", "5.", "1e", "1e+", "0x1", "1_0", "1e999", "-1e999", "NaN", "1.2.3",
            "--1",
        ] {
            assert_eq!(Number::of_json(bad), None, "{bad}");
        }
    }

    #[test]
    fn other_notations_are_converted_to_json() {
        for (text, json) in [
            ("+5", "5"),
            (".5", "0.5"),
            ("-.5e3", "-0.5e3"),
            ("5.", "5.0"),
            ("5.e2", "5.0e2"),
        ] {
            assert_eq!(Number::of_decimal(text).unwrap().as_str(), json);
        }
        for bad in [".", "+-5", "010", "-010", "00.5", "", "+", "1e999"] {
            assert_eq!(Number::of_decimal(bad), None, "{bad}");
        }
        assert_eq!(
            Number::of_digits(true, "8000000000000000", 16).unwrap().as_str(),
            "-9223372036854775808"
        );
        assert_eq!(Number::of_digits(false, "8000000000000000", 16), None);
    }
}
