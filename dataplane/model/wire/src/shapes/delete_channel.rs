//! `DeleteChannel`: deletes a channel.

use crate::structure::structure;

structure! {
    DeleteChannelInput {
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
    }
}
