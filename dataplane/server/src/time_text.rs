//! The form of times in messages.

use anabranch_client::rfc3339;
use anabranch_domain::Timestamp;

pub(crate) fn time_text(time: Timestamp) -> String {
    rfc3339(anabranch_wire::Timestamp(time.as_millis().cast_signed()))
}
