//! The source of a mirror: a stream at AWS or at another server.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::connection::TargetTls;
use crate::refusal;
use crate::validation::{InvalidSpec, check, is_api_name};

/// A stream at AWS or at another server. The pipe only reads there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.consumerArn) || self.consumerArn.startsWith(self.arn + '/consumer/')")
    .message(refusal::SOURCE_CONSUMER))]
#[x_kube(validation = Rule::new("!has(self.externalId) || has(self.roleArn)").message(refusal::EXTERNAL_ID_NEEDS_ROLE))]
pub struct PipeSource {
    /// ARN of the stream, such as `arn:aws:kinesis:eu-central-1:123456789012:stream/orders`.
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^arn:[a-z-]+:kinesis:[a-z0-9-]+:[0-9]+:stream/[a-zA-Z0-9_.-]{1,128}$')")
        .message(refusal::SOURCE_ARN))]
    pub arn: String,
    /// URL of the Kinesis API with the stream. Defaults to the hosts that the AWS SDKs choose for `arn`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^https?://.+')").message(refusal::TARGET_URL))]
    pub endpoint: Option<String>,
    /// Name of a Secret with `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Defaults to the AWS
    /// identity of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// ARN of an IAM role that the pipe assumes before it reads, such as `arn:aws:iam::123456789012:role/mirror`. The role must
    /// trust the identity in `credentials`, or else that of the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = Rule::new("self.matches('^arn:[a-z-]+:iam::[0-9]+:role/[!-~]+$')").message(refusal::SOURCE_ROLE))]
    pub role_arn: Option<String>,
    /// The external ID that the trust policy of `roleArn` requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1224))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z0-9_+=,.@:/-]{2,}$')").message(refusal::EXTERNAL_ID))]
    pub external_id: Option<String>,
    /// A private CA and a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TargetTls>,
    /// ARN of a registered consumer of the stream, for enhanced fan-out. Without it, the pipe polls each shard once a second, and
    /// shares the read limits of the shards with the other consumers that poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub consumer_arn: Option<String>,
}

impl PipeSource {
    /// The region in the ARN.
    pub fn region(&self) -> &str {
        self.arn.split(':').nth(3).unwrap_or_default()
    }

    /// The account in the ARN.
    pub fn account(&self) -> &str {
        self.arn.split(':').nth(4).unwrap_or_default()
    }

    /// The name of the stream in the ARN.
    pub fn stream_name(&self) -> &str {
        self.arn.rsplit('/').next().unwrap_or_default()
    }

    /// `endpoint`, or the usual URL of the region. It names the server, but requests to AWS go to the hosts of the account.
    pub fn url(&self) -> String {
        self.endpoint.clone().unwrap_or_else(|| {
            let region = self.region();
            let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
            format!("https://kinesis.{region}.amazonaws.com{suffix}")
        })
    }

    /// The names of the Secrets that the source uses.
    pub(crate) fn secret_names(&self) -> impl Iterator<Item = &str> {
        let credentials = self.credentials.as_deref().into_iter();
        credentials.chain(TargetTls::secret_names(self.tls.as_ref()))
    }

    pub(crate) fn check(&self) -> Result<(), InvalidSpec> {
        let is_arn = is_stream_arn(&self.arn);
        check(is_arn, "spec.source.arn", refusal::SOURCE_ARN)?;
        let url = self.url();
        let is_url = url.starts_with("http://") || url.starts_with("https://");
        check(is_url, "spec.source.endpoint", refusal::TARGET_URL)?;
        let prefix = format!("{}/consumer/", self.arn);
        let consumer = self.consumer_arn.as_deref();
        let is_consumer = consumer.is_none_or(|arn| arn.starts_with(&prefix));
        let path = "spec.source.consumerArn";
        check(is_consumer, path, refusal::SOURCE_CONSUMER)?;
        self.check_role()
    }

    fn check_role(&self) -> Result<(), InvalidSpec> {
        let is_role = self.role_arn.as_deref().is_none_or(is_role_arn);
        check(is_role, "spec.source.roleArn", refusal::SOURCE_ROLE)?;
        let Some(id) = &self.external_id else {
            return Ok(());
        };
        let path = "spec.source.externalId";
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@:/-".contains(&byte);
        let is_id = (2..=1224).contains(&id.len()) && id.bytes().all(allowed);
        check(is_id, path, refusal::EXTERNAL_ID)?;
        let has_role = self.role_arn.is_some();
        check(has_role, path, refusal::EXTERNAL_ID_NEEDS_ROLE)
    }
}

fn is_role_arn(text: &str) -> bool {
    let parts: Vec<&str> = text.splitn(6, ':').collect();
    let ["arn", partition, "iam", "", account, resource] = parts[..] else {
        return false;
    };
    let name = resource.strip_prefix("role/").unwrap_or_default();
    text.len() <= 2048
        && ![partition, account, name].contains(&"")
        && partition
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'-'))
        && account.bytes().all(|byte| byte.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_stream_arn(text: &str) -> bool {
    let parts: Vec<&str> = text.split(':').collect();
    let ["arn", partition, "kinesis", region, account, resource] = parts[..] else {
        return false;
    };
    let allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    text.len() <= 256
        && ![partition, region, account].contains(&"")
        && partition.bytes().chain(region.bytes()).all(allowed)
        && account.bytes().all(|byte| byte.is_ascii_digit())
        && resource.strip_prefix("stream/").is_some_and(is_api_name)
}
