//! `DescribeChannel`: describes a channel.

use super::ChannelDescription;
use crate::schema::kinesis::CHANNEL_ARN;
use crate::shapes::channel_description::CHANNEL_DESCRIPTION;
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
