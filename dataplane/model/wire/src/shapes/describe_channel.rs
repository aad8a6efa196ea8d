//! `DescribeChannel`: describes a channel.

use super::ChannelDescription;
use crate::structure::structure;

structure! {
    DescribeChannelInput {
        channel_arn: String = "ChannelARN": CHANNEL_ARN,
    }
}

structure! {
    DescribeChannelOutput {
        channel_description: ChannelDescription = "ChannelDescription": CHANNEL_DESCRIPTION,
    }
}
