//! The flags that name a bucket. Both binaries have them.

use std::path::PathBuf;
use std::time::Duration;

use crate::{Bucket, BucketConfig, BucketError};

/// How long a command retries a request. This outlasts the throttling of a bucket while it scales up.
const COMMAND_RETRY_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct BucketArgs {
    /// The bucket for old records: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///DIRECTORY`
    #[arg(
        long,
        env = "ANABRANCH_OBJECT_STORE",
        value_name = "URL",
        help_heading = "Object store"
    )]
    pub object_store: Option<String>,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct ConnectionArgs {
    /// The server of the bucket, unless it is that of the cloud. Default for S3: `$AWS_ENDPOINT_URL_S3`
    #[arg(
        long,
        env = "ANABRANCH_OBJECT_STORE_ENDPOINT",
        value_name = "URL",
        help_heading = "Object store"
    )]
    pub object_store_endpoint: Option<String>,
    /// The region of an S3 bucket. Default: `$AWS_REGION`, or else us-east-1
    #[arg(
        long,
        env = "ANABRANCH_OBJECT_STORE_REGION",
        value_name = "REGION",
        help_heading = "Object store"
    )]
    pub object_store_region: Option<String>,
    /// A PEM file with the CA of the bucket's server
    #[arg(
        long,
        env = "ANABRANCH_OBJECT_STORE_CA",
        value_name = "FILE",
        help_heading = "Object store"
    )]
    pub object_store_ca: Option<PathBuf>,
}

impl BucketArgs {
    /// Opens the bucket, or returns `None` if no bucket is named. Sends no request.
    pub fn open(&self) -> Result<Option<Bucket>, BucketError> {
        let url = self.object_store.as_deref().filter(|url| !url.is_empty());
        url.map(|url| self.connection.open(url)).transpose()
    }
}

impl ConnectionArgs {
    /// Opens the bucket at `url` with the credentials of the process. Sends no request.
    pub fn open(&self, url: &str) -> Result<Bucket, BucketError> {
        self.open_with(url, Duration::ZERO)
    }

    /// As [`Self::open`], for a command that ends at the first error. Each request is repeated for a while.
    pub fn open_for_command(&self, url: &str) -> Result<Bucket, BucketError> {
        self.open_with(url, COMMAND_RETRY_TIME)
    }

    fn open_with(&self, url: &str, retry_time: Duration) -> Result<Bucket, BucketError> {
        let ca = self.object_store_ca.as_ref().map(|path| {
            std::fs::read(path).map_err(|error| {
                BucketError::Configuration(format!("cannot read {}: {error}", path.display()))
            })
        });
        let config = BucketConfig {
            endpoint: self
                .object_store_endpoint
                .clone()
                .filter(|url| !url.is_empty()),
            region: self
                .object_store_region
                .clone()
                .filter(|region| !region.is_empty()),
            ca: ca.transpose()?,
            retry_time,
            ..BucketConfig::new(url)
        };
        Bucket::open(&config.with_environment(|name| std::env::var(name).ok()))
    }
}
