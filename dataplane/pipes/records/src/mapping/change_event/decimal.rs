//! Reads the decimals of Kafka Connect: an integer in two's complement and Base64, and the number of its digits after the point.

use base64_simd::STANDARD;

use crate::json::Node;
use crate::record_error::ValueProblem;

/// The conversion takes quadratic time. This is enough for 1,000 digits, the highest precision of a column in PostgreSQL.
const BYTES_MAX: usize = 512;
/// A larger scale is written as an exponent, so that a short value cannot become a long text.
const PLAIN_SCALE_MAX: usize = 64;
const LIMB: u64 = 1_000_000_000;

/// The decimal as a JSON number. `scale` is a number, or in a schema its text.
pub(super) fn number(
    unscaled: Option<Node<'_>>,
    scale: Option<Node<'_>>,
) -> Result<String, ValueProblem> {
    let places = scale
        .and_then(|scale| scale.raw().trim_matches('"').parse::<i32>().ok())
        .ok_or(ValueProblem::Malformed)?;
    let bytes = unscaled
        .and_then(Node::text)
        .and_then(|text| STANDARD.decode_to_vec(text.as_bytes()).ok())
        .filter(|bytes| !bytes.is_empty())
        .ok_or(ValueProblem::Malformed)?;
    if bytes.len() > BYTES_MAX {
        return Err(ValueProblem::LongDecimal);
    }

    let is_negative = bytes[0] >= 0x80;
    let sign = if is_negative { "-" } else { "" };
    let digits = if is_negative {
        digits_of(&negated(bytes))
    } else {
        digits_of(&bytes)
    };
    Ok(match usize::try_from(places) {
        Ok(0) => format!("{sign}{digits}"),
        Ok(places @ 1..=PLAIN_SCALE_MAX) => {
            let padded = format!("{digits:0>width$}", width = places + 1);
            let (whole, fraction) = padded.split_at(padded.len() - places);
            format!("{sign}{whole}.{fraction}")
        }
        _ => format!("{sign}{digits}e{}", -i64::from(places)),
    })
}

fn negated(mut bytes: Vec<u8>) -> Vec<u8> {
    let mut carries = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carries) = (!*byte).overflowing_add(u8::from(carries));
    }
    bytes
}

/// The decimal digits of an unsigned integer whose highest byte comes first.
fn digits_of(bytes: &[u8]) -> String {
    // Each limb has nine digits, and the lowest comes first.
    let mut limbs = vec![0_u64];
    for byte in bytes {
        let mut carry = u64::from(*byte);
        for limb in &mut limbs {
            let sum = *limb * 256 + carry;
            *limb = sum % LIMB;
            carry = sum / LIMB;
        }
        if carry > 0 {
            limbs.push(carry);
        }
    }

    let highest = limbs.pop().unwrap_or_default().to_string();
    let lower = limbs.iter().rev().map(|limb| format!("{limb:09}"));
    std::iter::once(highest).chain(lower).collect()
}
