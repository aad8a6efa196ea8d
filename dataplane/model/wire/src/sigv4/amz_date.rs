//! The time of a signature, in seconds: `20150830T123600Z`. It is in the years 1970 to 9999.
//!
//! jiff does the calendar arithmetic. The texts are parsed here, because jiff's parsers accept other inputs than AWS does.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::civil::{Date, DateTime};

/// A civil time is used, because `jiff::Timestamp` ends a day before the year 9999 does.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// 9999-12-31T23:59:59Z, the last second with a four-digit year.
const SECS_MAX: u64 = 253_402_300_799;

/// A time in UTC, with a resolution of one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AmzDate {
    epoch_secs: u64,
}

impl AmzDate {
    /// Clamps to the end of the year 9999.
    pub fn from_epoch_secs(epoch_secs: u64) -> Self {
        Self {
            epoch_secs: epoch_secs.min(SECS_MAX),
        }
    }

    /// Times before 1970 become 1970.
    pub fn from_system_time(time: SystemTime) -> Self {
        Self::from_epoch_secs(
            time.duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_secs()),
        )
    }

    pub fn epoch_secs(self) -> u64 {
        self.epoch_secs
    }

    pub(super) fn plus_secs(self, secs: u64) -> Self {
        Self::from_epoch_secs(self.epoch_secs.saturating_add(secs))
    }

    /// Not before 1970.
    pub(super) fn minus_secs(self, secs: u64) -> Self {
        Self {
            epoch_secs: self.epoch_secs.saturating_sub(secs),
        }
    }

    /// Parses `20150830T123600Z`, or the HTTP format `Sun, 30 Aug 2015 12:36:00 GMT` of a `Date` header.
    pub fn parse(text: &str) -> Option<Self> {
        Self::parse_basic(text).or_else(|| Self::parse_http(text))
    }

    fn parse_basic(text: &str) -> Option<Self> {
        let bytes = text.as_bytes();
        if bytes.len() != 16 || bytes[8] != b'T' || bytes[15] != b'Z' {
            return None;
        }
        let year = digits(text.get(0..4)?)?;
        let month = digits(text.get(4..6)?)?;
        let day = digits(text.get(6..8)?)?;
        let date = Date::new(year, month, day).ok()?;
        Self::from_parts(date, text.get(9..11)?, text.get(11..13)?, text.get(13..15)?)
    }

    fn parse_http(text: &str) -> Option<Self> {
        const MONTHS: [&str; 12] = [
            "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
        ];
        let (_weekday, rest) = text.split_once(", ")?;
        let mut words = rest.split(' ');
        let day = digits(words.next()?)?;
        let month_name = words.next()?;
        let (_, month) = MONTHS
            .into_iter()
            .zip(1..)
            .find(|(name, _)| *name == month_name)?;
        let year = digits(words.next()?)?;
        let date = Date::new(year, month, day).ok()?;

        let mut clock = words.next()?.split(':');
        let time = Self::from_parts(date, clock.next()?, clock.next()?, clock.next()?)?;
        let is_complete = clock.next().is_none() && matches!(words.next(), Some("GMT" | "UTC"));
        (is_complete && words.next().is_none()).then_some(time)
    }

    /// Returns `None` for a date before 1970, or an invalid time of day.
    fn from_parts(date: Date, hour: &str, minute: &str, second: &str) -> Option<Self> {
        let midnight = u64::try_from(date.duration_since(EPOCH.date()).as_secs()).ok()?;
        let hour: u64 = digits(hour)?;
        let minute: u64 = digits(minute)?;
        let second: u64 = digits(second)?;
        // 60 is a leap second. It counts as the first second of the next minute.
        (hour < 24 && minute < 60 && second <= 60)
            .then(|| Self::from_epoch_secs(midnight + hour * 3600 + minute * 60 + second))
    }

    /// The format in signatures, `20150830T123600Z`. Every request needs it, and `format!` would take longer than the
    /// HMAC, so the digits are written one by one.
    pub(super) fn text(self) -> Digits<16> {
        let time = EPOCH
            .checked_add(Duration::from_secs(self.epoch_secs))
            .expect("the time is in the year 9999 or earlier");
        let mut text = *b"00000000T000000Z";
        let pairs = [
            (0, time.year() / 100),
            (2, time.year() % 100),
            (4, time.month().into()),
            (6, time.day().into()),
            (9, time.hour().into()),
            (11, time.minute().into()),
            (13, time.second().into()),
        ];
        for (at, pair) in pairs {
            let digit = |value: i16| b'0' + u8::try_from(value % 10).expect("less than ten");
            text[at] = digit(pair / 10);
            text[at + 1] = digit(pair);
        }
        Digits(text)
    }

    /// The day, `20150830`, for the credential scope.
    pub(super) fn day(self) -> Digits<8> {
        let Digits(text) = self.text();
        let (day, _) = text.split_first_chunk().expect("8 of 16");
        Digits(*day)
    }
}

/// ASCII digits and letters.
#[derive(Clone, Copy)]
pub(super) struct Digits<const N: usize>([u8; N]);

impl<const N: usize> Digits<N> {
    pub(super) fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("ASCII")
    }
}

impl<const N: usize> fmt::Display for Digits<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for AmzDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text().as_str())
    }
}

/// Parses one to four decimal digits, without a sign.
fn digits<T: FromStr>(text: &str) -> Option<T> {
    let is_number = (1..=4).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn both_forms_of_one_moment_are_equal() {
        let basic = AmzDate::parse("20150830T123600Z").expect("valid");
        assert_eq!(basic.epoch_secs(), 1_440_938_160);
        assert_eq!(AmzDate::parse("Sun, 30 Aug 2015 12:36:00 GMT"), Some(basic));
        assert_eq!(basic.to_string(), "20150830T123600Z");
        assert_eq!(basic.day().to_string(), "20150830");
    }

    #[test]
    fn invalid_dates_are_refused() {
        for text in [
            "",
            "201",
            "20150830",
            "20150830T123600",
            "20150230T000000Z",
            "20151301T000000Z",
            "20150830T240000Z",
            "20150830T126000Z",
            "19690101T000000Z",
            "2015083OT123600Z",
            "+0150830T123600Z",
            "2015-08-30T12:36:00Z",
            "Sun, 30 Aug 2015 12:36:00",
            "Sun, 30 Foo 2015 12:36:00 GMT",
            "Sun, 30 Aug 2015 12:36 GMT",
            "é0150830T12360Z",
        ] {
            assert_eq!(AmzDate::parse(text), None, "{text}");
        }
    }

    #[test]
    fn leap_days_and_the_first_and_last_date_are_parsed() {
        for text in [
            "20000229T000000Z",
            "19700101T000000Z",
            "99991231T235959Z",
            "20240229T235959Z",
            "21000301T000000Z",
        ] {
            assert_eq!(AmzDate::parse(text).expect(text).to_string(), text);
        }
        assert_eq!(AmzDate::parse("21000229T000000Z"), None);
    }

    proptest! {
        #[test]
        fn dates_round_trip(secs in 0..=SECS_MAX) {
            let date = AmzDate::from_epoch_secs(secs);
            prop_assert_eq!(AmzDate::parse(&date.to_string()), Some(date));
        }

        #[test]
        fn arbitrary_text_never_panics(text in ".{0,40}") {
            let _ = AmzDate::parse(&text);
        }
    }
}
