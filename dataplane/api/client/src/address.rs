//! Names a stream in a request.

use anabranch_wire::shapes::DescribeStreamSummaryInput;

/// `StreamName` and `StreamARN` of a request. Each function of this crate that takes a stream takes its name or its ARN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamAddress {
    pub name: Option<String>,
    pub arn: Option<String>,
}

impl StreamAddress {
    /// An ARN is sent together with its name. AWS finds the stream of another account only by its ARN, and some servers know only names.
    pub fn of(stream: &str) -> Self {
        let name = stream
            .strip_prefix("arn:")
            .and_then(|arn| arn.rsplit('/').next());
        Self {
            name: Some(name.unwrap_or(stream).to_owned()),
            arn: name.map(|_| stream.to_owned()),
        }
    }

    pub fn summary_input(self) -> DescribeStreamSummaryInput {
        DescribeStreamSummaryInput {
            stream_name: self.name,
            stream_arn: self.arn,
            ..DescribeStreamSummaryInput::default()
        }
    }
}
