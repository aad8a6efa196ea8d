//! Decimal numbers of any length, compared and converted without rounding.

use std::cmp::Ordering;
use std::fmt::LowerExp;

/// Larger exponents count as this one. No record has as many digits.
const EXPONENT_MAX: i64 = 1 << 40;
/// The exact decimal form of a double has fewer significant digits.
const FLOAT_DIGITS_MAX: usize = 800;

/// The value is `0.DIGITS × 10^point`.
#[derive(Clone, Copy, Debug)]
pub struct Number<'a> {
    text: &'a str,
    is_negative: bool,
    /// The significant digits before and after the decimal point. Both are empty for zero.
    digits: [&'a str; 2],
    point: i64,
}

impl<'a> Number<'a> {
    /// Takes the numbers of JSON, and also `+1`, `01`, `1.` and `.1`.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (is_negative, rest) = split_sign(text);
        let (whole, rest) = split_digits(rest);
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let exponent = match rest {
            "" => 0,
            rest => parse_exponent(rest.strip_prefix(['e', 'E'])?)?,
        };

        let mut digits = [whole.trim_start_matches('0'), fraction];
        if digits[0].is_empty() {
            digits[1] = fraction.trim_start_matches('0');
        }
        let leading_zeros = i64::try_from(fraction.len() - digits[1].len()).ok()?;
        let point = i64::try_from(digits[0].len()).ok()? - leading_zeros + exponent;
        digits[1] = digits[1].trim_end_matches('0');
        if digits[1].is_empty() {
            digits[0] = digits[0].trim_end_matches('0');
        }

        let is_zero = digits.iter().all(|part| part.is_empty());
        Some(Self {
            text,
            is_negative: is_negative && !is_zero,
            digits,
            point: if is_zero { 0 } else { point },
        })
    }

    /// The number times `10^scale`, if that is an integer.
    pub fn scaled(self, scale: i32) -> Option<i128> {
        self.fits_scale(scale).then(|| self.truncated(scale))?
    }

    /// Whether the number times `10^scale` is an integer.
    pub fn fits_scale(self, scale: i32) -> bool {
        let length = i64::try_from(self.length());
        length.is_ok_and(|length| length == 0 || length <= self.point + i64::from(scale))
    }

    /// The number times `10^scale`, without its fraction.
    pub fn truncated(self, scale: i32) -> Option<i128> {
        let length = usize::try_from(self.point + i64::from(scale)).unwrap_or(0);
        if self.length() == 0 {
            return Some(0);
        }
        let mut digits = self.digits().chain(std::iter::repeat(b'0')).take(length);
        let value = digits.try_fold(0_i128, |value, digit| {
            value.checked_mul(10)?.checked_add(i128::from(digit - b'0'))
        })?;
        Some(if self.is_negative { -value } else { value })
    }

    /// The number times `10^scale`, rounded half away from zero as in SQL.
    pub fn rounded(self, scale: i32) -> Option<i128> {
        let first_lost = usize::try_from(self.point + i64::from(scale)).ok();
        let is_up = first_lost.and_then(|at| self.digits().nth(at)) >= Some(b'5');
        let step = i128::from(is_up) * if self.is_negative { -1 } else { 1 };
        self.truncated(scale)?.checked_add(step)
    }

    pub fn to_i64(self) -> Option<i64> {
        self.scaled(0)?.try_into().ok()
    }

    /// The double that this text stands for. `None` if a double loses digits of it.
    pub fn to_f64(self) -> Option<f64> {
        // Programs print a double with up to 17 digits, and do not agree on the last one.
        let is_short = self.length() <= 15 || self.length() <= 17 && self.point <= 12;
        let value: f64 = self.text.parse().ok()?;
        (self.length() == 0 || is_short && value.is_normal() || self.is_text_of(&value))
            .then_some(value)
    }

    /// The float that this text stands for. A printed double becomes the nearest float, if that keeps two decimal places.
    pub fn to_f32(self) -> Option<f32> {
        let is_short = self.length() <= 6 || self.length() <= 17 && self.point <= 5;
        let value: f32 = self.text.parse().ok()?;
        (self.length() == 0 || is_short && value.is_normal() || self.is_text_of(&value))
            .then_some(value)
    }

    /// Whether `value` prints as this number: in its shortest form, or with as many digits.
    fn is_text_of<F: LowerExp>(self, value: &F) -> bool {
        let is_same =
            |text: &str| Number::parse(text).is_some_and(|printed| printed.compare(self).is_eq());
        let precision = self.length().clamp(1, FLOAT_DIGITS_MAX) - 1;
        is_same(&format!("{value:e}")) || is_same(&format!("{value:.precision$e}"))
    }

    fn length(self) -> usize {
        self.digits[0].len() + self.digits[1].len()
    }

    fn digits(self) -> impl Iterator<Item = u8> {
        self.digits[0].bytes().chain(self.digits[1].bytes())
    }

    fn compare(self, other: Number<'_>) -> Ordering {
        let size = (self.length() > 0, self.point)
            .cmp(&(other.length() > 0, other.point))
            .then_with(|| self.digits().cmp(other.digits()));
        match (self.is_negative, other.is_negative) {
            (false, false) => size,
            (true, true) => size.reverse(),
            (false, true) => Ordering::Greater,
            (true, false) => Ordering::Less,
        }
    }
}

impl Ord for Number<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(*other)
    }
}

impl PartialOrd for Number<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Number<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Number<'_> {}

fn split_sign(text: &str) -> (bool, &str) {
    let rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    (text.starts_with('-'), rest)
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn parse_exponent(text: &str) -> Option<i64> {
    let (is_negative, rest) = split_sign(text);
    let (digits, rest) = split_digits(rest);
    let size = digits.parse().unwrap_or(EXPONENT_MAX).min(EXPONENT_MAX);
    (!digits.is_empty() && rest.is_empty()).then_some(if is_negative { -size } else { size })
}
