//! The stored form of a partition key or sort key. Equal values have the same form, however a request writes them.
//!
//! ```text
//! S:  the string
//! B:  the bytes in lower-case hexadecimal
//! N:  sign ‖ exponent ‖ digits, of the number as 0.digits × 10^exponent
//!     positive   2 ‖ exponent + 5000 in 4 digits ‖ 40 digits
//!     zero       1 ‖ 44 zeros
//!     negative   0 ‖ the 44 digits of the positive number, each subtracted from 9
//! ```

use std::fmt::Write as _;

use dynoxide::AttributeValue;

const DIGITS: usize = 40;
const EXPONENT_OFFSET: i64 = 5000;

/// `None` if `value` cannot be a key.
pub(crate) fn key_text(value: &AttributeValue) -> Option<String> {
    match value {
        AttributeValue::S(text) => Some(format!("S:{text}")),
        AttributeValue::N(text) => Some(format!("N:{}", number(text.trim()))),
        AttributeValue::B(bytes) => Some(bytes.iter().fold("B:".to_owned(), |mut text, byte| {
            write!(text, "{byte:02x}").expect("a string takes everything");
            text
        })),
        _ => None,
    }
}

/// The value that has this stored form.
pub(crate) fn key_value(text: &str) -> Option<AttributeValue> {
    match text.split_once(':')? {
        ("S", text) => Some(AttributeValue::S(text.to_owned())),
        ("B", hex) => {
            let byte = |at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
            let bytes = (0..hex.len()).step_by(2).map(byte);
            bytes.collect::<Option<_>>().map(AttributeValue::B)
        }
        ("N", stored) => {
            let (sign, positive) = match stored.split_at_checked(1)? {
                ("0", negative) => ("-", complement(negative).collect()),
                ("2", positive) => ("", positive.to_owned()),
                _ => return Some(AttributeValue::N("0".to_owned())),
            };
            let (exponent, digits) = positive.split_at_checked(4)?;
            let exponent = exponent.parse::<i64>().ok()? - EXPONENT_OFFSET;
            Some(AttributeValue::N(format!("{sign}0.{digits}e{exponent}")))
        }
        _ => None,
    }
}

fn complement(digits: &str) -> impl Iterator<Item = char> {
    let complement = |digit| char::from(b'0' + b'9'.saturating_sub(digit));
    digits.bytes().map(complement)
}

/// `text` is a number that the library has accepted: at most 38 significant digits, between 10^-130 and 10^126.
fn number(text: &str) -> String {
    let (coefficient, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = coefficient.trim_start_matches(['+', '-']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_start_matches('0');
    if digits.is_empty() {
        return format!("1{}", "0".repeat(4 + DIGITS));
    }
    let count = |digits: &str| i64::try_from(digits.len()).expect("a request is short");
    let exponent = exponent
        .parse::<i64>()
        .unwrap_or(0)
        .saturating_add(count(digits) - count(fraction) + EXPONENT_OFFSET);
    let positive = format!("{exponent:04}{:0<DIGITS$}", digits.trim_end_matches('0'));
    if coefficient.starts_with('-') {
        std::iter::once('0').chain(complement(&positive)).collect()
    } else {
        format!("2{positive}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_number(text: &str) -> String {
        key_text(&AttributeValue::N(text.to_owned())).expect("a key")
    }

    /// These keys are on disks: they never change.
    #[test]
    fn the_stored_form_is_stable() {
        assert_eq!(
            key_text(&AttributeValue::S("é:".to_owned())).as_deref(),
            Some("S:é:")
        );
        assert_eq!(
            key_text(&AttributeValue::B(vec![0, 0xab])).as_deref(),
            Some("B:00ab")
        );
        for (numbers, stored) in [
            (
                &["0", "-0", "0.000", "0e9"][..],
                "N:100000000000000000000000000000000000000000000",
            ),
            (
                &["120", "+120.0", "0120", "1.2E+2", "1200e-1"],
                "N:250031200000000000000000000000000000000000000",
            ),
            (
                &["0.05", ".050", "5e-2"],
                "N:249995000000000000000000000000000000000000000",
            ),
            (
                &["-120", "-1.2e2"],
                "N:049968799999999999999999999999999999999999999",
            ),
            (
                &["1e-130"],
                "N:248711000000000000000000000000000000000000000",
            ),
            (
                &["9.9999999999999999999999999999999999999E125"],
                "N:251269999999999999999999999999999999999999900",
            ),
        ] {
            for number in numbers {
                assert_eq!(of_number(number), stored, "{number}");
            }
            let value = key_value(stored).expect("a number");
            assert_eq!(key_text(&value).as_deref(), Some(stored));
        }
    }

    /// Stored keys have the form of version 3.2 of the library. If a later version differs, this test goes, not the form.
    #[test]
    fn numbers_have_the_form_of_the_library() {
        for sign in ["", "-", "+"] {
            for whole in ["", "0", "7", "0070", "1234567890123456789"] {
                for fraction in ["", ".", ".0", ".5", ".00500", ".1234567890123456789"] {
                    for exponent in ["", "e0", "E+3", "e-3", "e100", "E-100"] {
                        let text = format!("{sign}{whole}{fraction}{exponent}");
                        let value = AttributeValue::N(text.clone());
                        assert_eq!(key_text(&value), value.to_key_string(), "{text}");
                    }
                }
            }
        }
    }
}
