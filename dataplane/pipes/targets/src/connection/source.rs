//! The client for the source of a mirror, and the words for its errors.

use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::is_aws_region;
use anabranch_client::{CallError, Credentials, Endpoint, Kinesis};
use anabranch_crds::Secrets;
use anabranch_crds::pipe::PipeSource;
use anabranch_pipes_records::DeliveryError;
use anabranch_wire::{Codec, ErrorKind};

use super::aws::AwsCredentials;
use super::secrets_in_errors::without_signed_request;
use super::{Connections, Connector, misconfigured};

/// How long the source may be silent before the state of the mirror says so.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Calls the server that has the source of a mirror.
#[derive(Debug)]
pub struct SourceClient {
    kinesis: Arc<Kinesis>,
    credentials: AwsCredentials,
}

impl SourceClient {
    pub fn new(
        source: &PipeSource,
        secrets: &Secrets,
        connections: &Connections,
    ) -> Result<Self, DeliveryError> {
        let region = source.region();
        // Any other text could name a host that is not Kinesis.
        if source.endpoint.is_none() && !is_aws_region(region) {
            let message = format!("{region} is not a region of AWS: set source.endpoint");
            return Err(misconfigured(message));
        }
        let endpoint: Endpoint = source.url().parse().map_err(DeliveryError::Configuration)?;
        let connector = Connector::new(secrets, connections);
        let credentials =
            connector.kinesis_keys(&endpoint, source.credentials.as_deref(), region)?;
        let tls = Arc::new(connector.tls(source.tls.as_ref())?);
        let no_keys = Credentials {
            access_key_id: String::new(),
            secret_access_key: String::new(),
            session_token: None,
        };
        // Not every server understands CBOR.
        let kinesis = Kinesis::with_tls(endpoint, Some(tls), region, no_keys)
            .with_codec(Codec::Json)
            .with_timeout(TIMEOUT);
        Ok(Self {
            kinesis: Arc::new(kinesis),
            credentials,
        })
    }

    /// The client, which is always the same one. Each call renews its temporary keys if they are about to expire.
    pub async fn kinesis(&self) -> Result<Arc<Kinesis>, CallError> {
        let keys = self.credentials.get().await;
        let keys = keys.map_err(|error| CallError::Unsignable(error.to_string()))?;
        self.kinesis.replace_credentials(keys);
        Ok(Arc::clone(&self.kinesis))
    }
}

/// Why a call to the source with this ARN has failed, and what to do.
pub fn source_problem(arn: &str, error: &CallError) -> String {
    let text = error.to_string();
    let message = without_signed_request(&text);
    let (CallError::Refused { action, .. }, Some(kind)) = (error, error.kind()) else {
        return message.to_owned();
    };
    match (*action, kind) {
        ("DescribeStreamSummary" | "ListShards", ErrorKind::ResourceNotFoundException) => format!(
            "the source {arn} does not exist: check source.arn and source.endpoint ({message})"
        ),
        ("GetShardIterator" | "SubscribeToShard", ErrorKind::InvalidArgumentException) => format!(
            "the source rejects the position ({message}): move the mirror with `anabranch pipe move`"
        ),
        (
            "SubscribeToShard",
            ErrorKind::ResourceNotFoundException | ErrorKind::UnknownOperationException,
        ) => {
            format!("{message}: check source.consumerArn")
        }
        (_, ErrorKind::InvalidSignatureException) => {
            format!("{message}: check source.credentials, and the region in source.arn")
        }
        ("DescribeStreamSummary", ErrorKind::AccessDeniedException) => format!(
            "{message}: check source.credentials and their permissions, and that source.endpoint is the port of the Kinesis API"
        ),
        (
            _,
            ErrorKind::AccessDeniedException
            | ErrorKind::UnrecognizedClientException
            | ErrorKind::ExpiredTokenException
            | ErrorKind::KMSAccessDeniedException,
        ) => format!("{message}: check source.credentials and their permissions"),
        _ => message.to_owned(),
    }
}
