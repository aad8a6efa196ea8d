//! The validity periods of the certificates that a process uses. They change when a renewed file is loaded, not when it
//! is written: an invalid file leaves the old certificate in use.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use prometheus::{IntGaugeVec, Opts, Registry};
use rustls::pki_types::CertificateDer;

// Tags of DER.
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xA0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

#[derive(Debug, Clone)]
pub struct CertificateMetrics {
    start: IntGaugeVec,
    expiry: IntGaugeVec,
}

impl CertificateMetrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let labels = &["certificate"];
        let start = Opts::new(
            "anabranch_certificate_start_timestamp_seconds",
            "When a certificate in use became valid, in seconds since 1970",
        );
        let expiry = Opts::new(
            "anabranch_certificate_expiry_timestamp_seconds",
            "When a certificate in use expires, in seconds since 1970: api, internal, or internal-ca",
        );
        let metrics = Self {
            start: IntGaugeVec::new(start, labels)?,
            expiry: IntGaugeVec::new(expiry, labels)?,
        };
        registry.register(Box::new(metrics.start.clone()))?;
        registry.register(Box::new(metrics.expiry.clone()))?;
        Ok(metrics)
    }

    /// Of several alternatives, such as the CAs during a rotation, the one that expires last counts.
    pub(crate) fn set(&self, name: &str, alternatives: &[CertificateDer<'_>]) {
        let periods = alternatives.iter().filter_map(|it| validity(it));
        if let Some((start, expiry)) = periods.max_by_key(|(_, expiry)| *expiry) {
            self.start.with_label_values(&[name]).set(start);
            self.expiry.with_label_values(&[name]).set(expiry);
        }
    }
}

/// `notBefore` and `notAfter` (RFC 5280, section 4.1). rustls checks them, but does not return them.
fn validity(mut der: &[u8]) -> Option<(i64, i64)> {
    let mut certificate = take_sequence(&mut der)?;
    let mut fields = take_sequence(&mut certificate)?;
    // The version is optional. The serial number follows it.
    if take(&mut fields)?.0 == VERSION {
        take(&mut fields)?;
    }
    let (_signature, _issuer) = (take_sequence(&mut fields)?, take_sequence(&mut fields)?);
    let mut validity = take_sequence(&mut fields)?;
    Some((take_time(&mut validity)?, take_time(&mut validity)?))
}

/// Removes the first element from `der`, and returns its tag and content.
fn take<'a>(der: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (&[tag, first], mut rest) = der.split_first_chunk::<2>()?;
    let mut length = usize::from(first);
    if first >= 0x80 {
        let (bytes, after) = rest.split_at_checked(length - 0x80)?;
        let shifted = |sum: usize, byte: &u8| Some(sum.checked_mul(256)? + usize::from(*byte));
        (length, rest) = (bytes.iter().try_fold(0, shifted)?, after);
    }
    let (content, after) = rest.split_at_checked(length)?;
    *der = after;
    Some((tag, content))
}

fn take_sequence<'a>(der: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(der).and_then(|(tag, content)| (tag == SEQUENCE).then_some(content))
}

fn take_time(der: &mut &[u8]) -> Option<i64> {
    let (tag, content) = take(der)?;
    let text = std::str::from_utf8(content).ok()?;
    let century = match tag {
        GENERALIZED_TIME => "",
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        _ => return None,
    };
    let text = format!("{century}{text}");
    let (date, time) = text.split_at_checked(8)?;
    let moment: DateTime = format!("{date}T{}", time.strip_suffix('Z')?).parse().ok()?;
    // The year 9999 stands for no expiry, and is too late for a timestamp.
    let timestamp = Offset::UTC.to_timestamp(moment);
    Some(timestamp.unwrap_or(jiff::Timestamp::MAX).as_second())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    fn certificate(from: i32, until: i32) -> Vec<u8> {
        let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(until, 1, 1);
        let signed = params.self_signed(&KeyPair::generate().expect("a key"));
        signed.expect("a certificate").der().to_vec()
    }

    #[test]
    fn both_forms_of_times_are_read() {
        assert_eq!(
            validity(&certificate(1999, 2049)),
            Some((915_148_800, 2_493_072_000))
        );
        assert_eq!(
            validity(&certificate(2000, 2050)),
            Some((946_684_800, 2_524_608_000))
        );
    }

    #[test]
    fn a_truncated_certificate_has_no_validity() {
        let der = certificate(2000, 2050);
        assert!((0..der.len()).all(|end| validity(&der[..end]).is_none()));
    }
}
