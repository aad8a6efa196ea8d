//! Publishes each record to a topic of Amazon SNS.
//!
//! Source: <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>

use anabranch_crds::{pipe, refusal};
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, RecordError, Source, Target, UserRecord,
};
use async_trait::async_trait;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};
use serde::Deserialize;

use crate::connection::{AwsSigner, Connector, HttpEndpoint, HttpResponse, without_signed_request};
use crate::one_by_one::{CAPABILITIES, TIMEOUT, send_each};
use crate::request_id::request_id;

/// The length of a message group ID.
const GROUP_LENGTH_MAX: usize = 128;

#[derive(Debug)]
pub struct SnsTarget {
    endpoint: HttpEndpoint,
    topic: String,
    subject: Option<String>,
}

/// The parts of `PublishResponse` and of `ErrorResponse`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Answer {
    publish_result: Published,
    error: Problem,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Published {
    message_id: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Problem {
    code: String,
    message: String,
}

impl SnsTarget {
    pub fn new(sns: &pipe::SnsTarget, connector: Connector<'_>) -> Result<Self, DeliveryError> {
        let region = sns
            .region()
            .ok_or_else(|| DeliveryError::Configuration(refusal::TOPIC_ARN.to_owned()))?;
        let url = sns
            .endpoint
            .clone()
            .unwrap_or_else(|| connector.aws_endpoints().service("sns", region));
        let credentials = connector.aws(sns.credentials.as_deref(), region)?;
        let endpoint = connector.endpoint(&url, &[], sns.tls.as_ref())?;
        Ok(Self {
            endpoint: endpoint.signed_by(AwsSigner::new(credentials, region, "sns")),
            topic: sns.topic_arn.clone(),
            subject: sns.subject.clone(),
        })
    }

    async fn publish(&self, one: Batch<'_>) -> Result<(), DeliveryError> {
        let mut headers = HeaderMap::new();
        let form = HeaderValue::from_static("application/x-www-form-urlencoded; charset=utf-8");
        headers.insert(CONTENT_TYPE, form);
        let body = self.form(&one).map_err(DeliveryError::rejected)?;
        confirm(&self.endpoint.post(headers, body.into(), TIMEOUT).await?)
    }

    fn form(&self, one: &Batch<'_>) -> Result<String, RecordError> {
        let record = &one.records[0];
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", "Publish")
            .append_pair("Version", "2010-03-31")
            .append_pair("TopicArn", &self.topic)
            .append_pair("Message", message(record)?);
        if let Some(subject) = &self.subject {
            form.append_pair("Subject", subject);
        }
        let is_fifo = self
            .topic
            .rsplit_once('.')
            .is_some_and(|(_, suffix)| suffix == "fifo");
        if is_fifo {
            form.append_pair("MessageGroupId", &message_group(record))
                .append_pair("MessageDeduplicationId", &request_id(one));
        }
        Ok(form.finish())
    }
}

#[async_trait]
impl Target for SnsTarget {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        message(record).map(drop)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        send_each(batch, |one| self.publish(one)).await
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        self.endpoint.probe().await.map(|()| None)
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("publish it to {}", self.topic))
    }
}

fn message(record: &UserRecord) -> Result<&str, RecordError> {
    let text = std::str::from_utf8(record.data.as_ref())
        .ok()
        .filter(|text| !text.is_empty());
    text.ok_or(RecordError::NotMessage)
}

/// The partition key, or its hash if SNS does not allow it.
fn message_group(record: &UserRecord) -> String {
    let key = record.partition_key.as_deref().unwrap_or(&record.shard);
    if (1..=GROUP_LENGTH_MAX).contains(&key.len())
        && key.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return key.to_owned();
    }
    hex::encode(digest(&SHA256, key.as_bytes()))
}

fn confirm(response: &HttpResponse) -> Result<(), DeliveryError> {
    let answer = quick_xml::de::from_str::<Answer>(&String::from_utf8_lossy(&response.body));
    let Answer {
        publish_result,
        error,
    } = answer.unwrap_or_default();

    if response.status.is_success() && !publish_result.message_id.is_empty() {
        return Ok(());
    }

    if error.code.is_empty() {
        return Err(match response.failure() {
            // SNS has not seen the request.
            DeliveryError::Record(_) if response.status != 413 => {
                DeliveryError::Target(response.summary())
            }
            failure => failure,
        });
    }

    let reason = format!("{}: {}", error.code, without_signed_request(&error.message));
    // One code serves for all parameters, and only the text says which is meant.
    // The parameter comes first, and the rest may quote a value.
    let named = error.message.split_once("Invalid parameter: ");
    let text = named.map_or(error.message.as_str(), |(_, text)| text);
    let is_about_message = ["Message ", "Empty message"]
        .iter()
        .any(|start| text.starts_with(start));
    Err(match error.code.as_str() {
        "InvalidParameter" | "InvalidParameterValue" | "ParameterValueInvalid"
            if is_about_message =>
        {
            DeliveryError::rejected(reason)
        }
        // The general advice about a signature tells a wrong clock from a wrong key.
        "SignatureDoesNotMatch" if response.status == 403 => response.failure(),
        code if code.contains("Throttl")
            || code.contains("Expired")
            || response.status.is_server_error() =>
        {
            DeliveryError::Target(reason)
        }
        // Other parameters come from the record too, such as the group of a FIFO topic.
        code if code.contains("Parameter") => misconfigured(&reason).unexplained(),
        _ => misconfigured(&reason),
    })
}

fn misconfigured(reason: &str) -> DeliveryError {
    DeliveryError::Configuration(format!(
        "{reason}: check topicArn, subject and the credentials"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_id_confirms_and_only_a_bad_message_blames_the_record() {
        let published = "<PublishResponse><PublishResult><MessageId>1</MessageId></PublishResult></PublishResponse>";
        assert_eq!(confirm(&HttpResponse::of(200, published)), Ok(()));
        assert!(matches!(
            confirm(&HttpResponse::of(200, "ok")),
            Err(DeliveryError::Target(_))
        ));
        let error = |code: &str, message: &str| {
            let body = format!(
                "<ErrorResponse><Error><Code>{code}</Code><Message>{message}</Message></Error></ErrorResponse>"
            );
            confirm(&HttpResponse::of(400, &body)).expect_err("an error")
        };
        assert!(matches!(
            error("InvalidParameter", "Invalid parameter: Message too long"),
            DeliveryError::Record(_)
        ));
        assert!(matches!(
            error("InvalidParameter", "Invalid parameter: Subject"),
            DeliveryError::Unexplained { .. }
        ));
        assert!(matches!(
            error(
                "InvalidParameter",
                "Invalid parameter: Message Reason: 'topic'"
            ),
            DeliveryError::Record(_)
        ));
        assert!(matches!(
            error(
                "InvalidParameter",
                "Invalid parameter: Subject Reason: 'message'"
            ),
            DeliveryError::Unexplained { .. }
        ));
        assert!(matches!(
            error("KMSDisabled", "The key is disabled"),
            DeliveryError::Configuration(_)
        ));
        assert!(matches!(
            error("Throttling", "Rate exceeded"),
            DeliveryError::Target(_)
        ));
    }
}
