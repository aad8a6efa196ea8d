//! The client for the source of a mirror, and the words for its errors.

use std::sync::Arc;
use std::time::Duration;

use anabranch_aws::{Role, StreamUrls, is_aws_region};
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
    /// AWS has other hosts for descriptions than for records. With any other server, both clients are the same.
    control: Arc<Kinesis>,
    data: Arc<Kinesis>,
    credentials: AwsCredentials,
}

impl SourceClient {
    /// Signs with the keys that the manifest names.
    pub fn new(
        source: &PipeSource,
        secrets: &Secrets,
        connections: &Connections,
    ) -> Result<Self, DeliveryError> {
        let connector = Connector::new(secrets, connections);
        let secret = source.credentials.as_deref();
        let sts_regions = connector.aws_endpoints().sts_regions(source.region());
        let caller = match (&source.endpoint, &source.role_arn) {
            (Some(url), None) => connector.kinesis_keys(&parse(url)?, secret, sts_regions)?,
            _ => connector.secret_or_identity(secret, sts_regions)?,
        };
        Self::of_caller(source, connector, caller)
    }

    /// Signs with `keys` in place of `source.credentials`.
    pub fn with_keys(
        source: &PipeSource,
        secrets: &Secrets,
        connections: &Connections,
        keys: Credentials,
    ) -> Result<Self, DeliveryError> {
        let connector = Connector::new(secrets, connections);
        Self::of_caller(source, connector, AwsCredentials::fixed(keys))
    }

    fn of_caller(
        source: &PipeSource,
        connector: Connector<'_>,
        caller: AwsCredentials,
    ) -> Result<Self, DeliveryError> {
        let region = source.region();
        let endpoints = connector.aws_endpoints();
        let credentials = match &source.role_arn {
            None => caller,
            Some(arn) => {
                let role = Role {
                    arn: arn.clone(),
                    external_id: source.external_id.clone(),
                };
                connector.assume(role, caller, endpoints.sts_regions(region))
            }
        };

        let tls = Arc::new(connector.tls(source.tls.as_ref())?);
        let connect = |endpoint: Endpoint| {
            let no_keys = Credentials {
                access_key_id: String::new(),
                secret_access_key: String::new(),
                session_token: None,
            };
            let kinesis = Kinesis::with_tls(endpoint, Some(Arc::clone(&tls)), region, no_keys);
            // Not every server understands CBOR.
            Arc::new(kinesis.with_codec(Codec::Json).with_timeout(TIMEOUT))
        };
        if let Some(url) = &source.endpoint {
            let kinesis = connect(parse(url)?);
            return Ok(Self {
                control: Arc::clone(&kinesis),
                data: kinesis,
                credentials,
            });
        }
        // Any other text could name a host that is not Kinesis.
        if !is_aws_region(region) {
            let message = format!("{region} is not a region of AWS: set source.endpoint");
            return Err(misconfigured(message));
        }
        let StreamUrls { control, data } = endpoints.stream(source.account(), region);
        Ok(Self {
            control: connect(parse(&control)?),
            data: connect(parse(&data)?),
            credentials,
        })
    }

    /// The client for iterators and records, which is always the same one. Each call renews temporary keys that are about to
    /// expire, for this client and for [`Self::control`].
    pub async fn kinesis(&self) -> Result<Arc<Kinesis>, CallError> {
        let keys = self.credentials.get().await;
        let keys = keys.map_err(|error| CallError::Unsignable(error.to_string()))?;
        self.control.replace_credentials(keys.clone());
        self.data.replace_credentials(keys);
        Ok(Arc::clone(&self.data))
    }

    /// The client for descriptions and lists of shards. It has no keys before the first call of [`Self::kinesis`].
    pub fn control(&self) -> &Arc<Kinesis> {
        &self.control
    }
}

fn parse(url: &str) -> Result<Endpoint, DeliveryError> {
    url.parse::<Endpoint>()
        .map_err(|error| DeliveryError::Configuration(error.to_string()))
}

/// Whether the source does not have the record after which the mirror continues, as after a restore.
pub fn is_rejected_position(error: &CallError) -> bool {
    let is_start = matches!(
        error,
        CallError::Refused {
            action: "GetShardIterator" | "SubscribeToShard",
            ..
        }
    );
    is_start && error.is(ErrorKind::InvalidArgumentException)
}

/// Why a call to the source with this ARN has failed, and what to do.
pub fn source_problem(arn: &str, error: &CallError) -> String {
    let text = error.to_string();
    let message = without_signed_request(&text);
    if is_rejected_position(error) {
        return format!(
            "the source rejects the position ({message}): move the mirror with `anabranch pipe move`"
        );
    }
    let (CallError::Refused { action, .. }, Some(kind)) = (error, error.kind()) else {
        return message.to_owned();
    };
    match (*action, kind) {
        ("DescribeStreamSummary" | "ListShards", ErrorKind::ResourceNotFoundException) => format!(
            "the source {arn} does not exist: check source.arn and source.endpoint ({message})"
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
