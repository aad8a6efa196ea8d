//! Enforces the rate limits of control-plane calls, after the permission check and before the operation.
//!
//! The two error messages are copied from user reports about AWS: one for calls on a stream, one for the whole account.

use anabranch_domain::{AccountId, ConsumerArn, StreamArn, StreamName};
use anabranch_wire::{ApiError, ErrorKind, Request};

use crate::services::Services;

/// Refuses `request` if the rate limits are enforced and its operation exceeds its limit.
pub(crate) fn admit(services: &Services, request: &Request) -> Result<(), ApiError> {
    if !services.calls.are_enforced() {
        return Ok(());
    }
    let stream = stream_of(request);
    services
        .calls
        .admit(request.action(), stream.as_ref(), services.now())
        .map_err(|_| exceeded(stream.as_ref(), services.snapshot().account.id))
}

fn exceeded(stream: Option<&StreamName>, account: AccountId) -> ApiError {
    let message = match stream {
        Some(stream) => format!("Rate exceeded for stream {stream} under account {account}."),
        None => format!("Rate exceeded for account {account}."),
    };
    ApiError::new(ErrorKind::LimitExceededException, message)
}

/// The stream of a request, from any ARN or from its name. The ARN comes first, because the permission was checked for it.
pub(crate) fn stream_of(request: &Request) -> Option<StreamName> {
    let arn = ["ConsumerARN", "ResourceARN", "StreamARN"]
        .into_iter()
        .find_map(|member| request.text(member));
    let Some(arn) = arn else {
        return request.stream_name()?.parse().ok();
    };
    let of_consumer = |arn: &str| arn.parse::<ConsumerArn>().map(|arn| arn.stream_arn.stream);
    arn.parse::<StreamArn>()
        .map(|arn| arn.stream)
        .ok()
        .or_else(|| of_consumer(arn).ok())
}

#[cfg(test)]
mod tests {
    use anabranch_wire::{Action, Codec, decode};

    use super::*;

    fn named(action: &str, body: &'static str) -> Option<String> {
        let action = Action::from_name(action).expect("an action");
        let request = decode(action, Codec::Json, &body.into()).expect("well-formed");
        stream_of(&request).map(|stream| stream.to_string())
    }

    #[test]
    fn the_stream_is_found_by_name_or_by_any_arn() {
        let s = Some("s".to_owned());
        assert_eq!(named("DescribeStream", r#"{"StreamName":"s"}"#), s);
        let by_arn = r#"{"StreamARN":"arn:aws:kinesis:us-east-1:000000000000:stream/s"}"#;
        assert_eq!(named("DescribeStream", by_arn), s);
        let resource = r#"{"ResourceARN":"arn:aws:kinesis:us-east-1:000000000000:stream/s"}"#;
        assert_eq!(named("ListTagsForResource", resource), s);
        let consumer =
            r#"{"ConsumerARN":"arn:aws:kinesis:us-east-1:000000000000:stream/s/consumer/c:1"}"#;
        assert_eq!(named("DescribeStreamConsumer", consumer), s);
        assert_eq!(named("ListStreams", "{}"), None);
    }

    #[test]
    fn error_messages_match_user_reports() {
        let account = "000000000000".parse().expect("an account");
        let message = |stream: Option<&StreamName>| {
            let error = exceeded(stream, account);
            assert_eq!(error.kind, ErrorKind::LimitExceededException);
            error.message.expect("a message")
        };
        let stream = "s".parse().expect("a name");
        assert_eq!(
            message(Some(&stream)),
            "Rate exceeded for stream s under account 000000000000."
        );
        assert_eq!(message(None), "Rate exceeded for account 000000000000.");
    }
}
