//! `DeleteChannel`: deletes a channel.

use crate::schema::kinesis::CHANNEL_ARN;
use crate::structure::structure;

structure! {
    DeleteChannelInput {
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
    }
}
