//! The AWS credentials of a target, and signatures with them.

use std::sync::Arc;
use std::time::SystemTime;

use anabranch_client::Credentials;
use anabranch_wire::sigv4::{AmzDate, Scope, Signer};
use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use super::aws_identity::{IdentitySource, NO_CREDENTIALS};
use super::renewing::Renewing;
use super::{Connector, wrong};
use crate::targets::DeliveryError;

/// Keys from a Secret, or temporary keys of the process. Clones share those.
#[derive(Clone, Debug)]
pub(crate) struct AwsCredentials(Arc<Keys>);

#[derive(Debug)]
enum Keys {
    Fixed(Credentials),
    Temporary {
        source: Arc<IdentitySource>,
        region: String,
        current: Renewing<Credentials>,
    },
}

impl Connector<'_> {
    /// The keys in the Secret with this name, or else those of the process.
    pub(crate) fn aws(
        &self,
        secret: Option<&str>,
        region: &str,
    ) -> Result<AwsCredentials, DeliveryError> {
        let Some(name) = secret else {
            if *self.connections.identity == IdentitySource::Missing {
                return Err(wrong(NO_CREDENTIALS));
            }
            return Ok(self.aws_identity(region));
        };
        let entry = |key| self.entry(name, key).map(|value| value.trim().to_owned());
        Ok(AwsCredentials::fixed(Credentials {
            access_key_id: entry("AWS_ACCESS_KEY_ID")?,
            secret_access_key: entry("AWS_SECRET_ACCESS_KEY")?,
            session_token: entry("AWS_SESSION_TOKEN").ok().filter(|it| !it.is_empty()),
        }))
    }

    /// Whether the process has a role other than that of its node.
    pub(crate) fn has_aws_role(&self) -> bool {
        self.connections.identity.is_configured()
    }

    pub(super) fn aws_identity(&self, region: &str) -> AwsCredentials {
        AwsCredentials(Arc::new(Keys::Temporary {
            source: Arc::clone(&self.connections.identity),
            region: region.to_owned(),
            current: Renewing::new(),
        }))
    }
}

impl AwsCredentials {
    pub(crate) fn fixed(credentials: Credentials) -> Self {
        Self(Arc::new(Keys::Fixed(credentials)))
    }

    pub(crate) async fn get(&self) -> Result<Credentials, DeliveryError> {
        let keys = match &*self.0 {
            Keys::Fixed(credentials) => credentials.clone(),
            Keys::Temporary {
                source,
                region,
                current,
            } => current.get(source.fetch(region)).await?,
        };
        // The signer of object_store panics on a value that no header can hold.
        let fits = |text: &str| HeaderValue::from_str(text).is_ok();
        if !(fits(&keys.access_key_id) && keys.session_token.as_deref().is_none_or(fits)) {
            return Err(wrong(
                "the AWS credentials have a control character: remove it",
            ));
        }
        Ok(keys)
    }
}

/// Signs requests with AWS Signature Version 4.
#[derive(Clone, Debug)]
pub(crate) struct AwsSigner {
    credentials: AwsCredentials,
    scope: Scope,
}

impl AwsSigner {
    pub(crate) fn new(credentials: AwsCredentials, region: &str, service: &'static str) -> Self {
        Self {
            credentials,
            scope: Scope::of_service(region, service),
        }
    }

    pub(super) async fn sign(
        &self,
        method: &Method,
        url: &str,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), DeliveryError> {
        let uri = url
            .parse()
            .map_err(|_| wrong("the URL cannot be signed: correct it"))?;
        // Serverless OpenSearch requires the header.
        let hash = HeaderValue::try_from(hex::encode(digest(&SHA256, body)));
        headers.insert("x-amz-content-sha256", hash.expect("hexadecimal digits"));
        let signer = Signer::new(self.credentials.get().await?.into(), self.scope.clone());
        let now = AmzDate::from_system_time(SystemTime::now());
        let result = signer.sign(method, &uri, headers, body, now);
        result.map_err(|error| wrong(format!("cannot sign the request: {error}")))
    }
}

/// Whether `text` has the form of `eu-central-1` or `us-gov-west-1`.
pub(crate) fn is_aws_region(text: &str) -> bool {
    let parts: Vec<&str> = text.split('-').collect();
    let [area, words @ .., number] = &parts[..] else {
        return false;
    };
    let is_word = |word: &&str| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase());
    area.len() <= 4
        && is_word(area)
        && !words.is_empty()
        && words.iter().all(is_word)
        && number.parse::<u8>().is_ok()
}

/// The regional endpoint of a service.
pub(crate) fn aws_endpoint(service: &str, region: &str) -> String {
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("https://{service}.{region}.amazonaws.com{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_cannot_name_another_host() {
        for region in [
            "eu-central-1",
            "us-gov-west-1",
            "cn-north-1",
            "eusc-de-east-1",
        ] {
            assert!(is_aws_region(region), "{region}");
        }
        for text in [
            "",
            "auto",
            "s3",
            "s3-us-west-2",
            "a.example/-b-1",
            "us-1",
            "us--1",
        ] {
            assert!(!is_aws_region(text), "{text}");
        }
    }
}
