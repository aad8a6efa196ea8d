//! Command-line arguments that every client command shares.

// clap prints these doc comments as `--help`, and a terminal does not render backticks.
#![allow(clippy::doc_markdown, rustdoc::bare_urls)]

use std::path::PathBuf;
use std::time::Duration;

use anabranch_wire::Codec;
use anabranch_wire::sigv4::{Scope, Signer};
use clap::{Args, ValueEnum};

use crate::command::outcome::Failure;
use crate::command::units::parse_duration;
use crate::connection::{Connections, Protocol};
use crate::{Credentials, Endpoint, Kinesis, Route, Scheme, trust};

/// Endpoint, region and protocol of a client.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Connection")]
pub struct ClientArgs {
    /// URL of the Kinesis endpoint [env: ANABRANCH_ENDPOINT, AWS_ENDPOINT_URL_KINESIS, AWS_ENDPOINT_URL] [default:
    /// http://127.0.0.1:4567]
    #[arg(long, value_name = "URL", alias = "endpoint")]
    pub endpoint_url: Option<Endpoint>,

    /// AWS region for request signatures [env: AWS_REGION, AWS_DEFAULT_REGION] [default: us-east-1]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,

    /// Encoding of request and response bodies
    #[arg(
        long,
        value_name = "json|cbor",
        default_value = "json",
        hide_possible_values = true
    )]
    pub codec: CodecChoice,

    /// Use HTTP/2 (over plain text: with prior knowledge)
    #[arg(long)]
    http2: bool,

    /// PEM file of the certificate authorities to trust [default: the system's]
    #[arg(long, value_name = "FILE", env = "AWS_CA_BUNDLE")]
    ca_cert: Option<PathBuf>,

    /// How long a request may make no progress
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    timeout: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum CodecChoice {
    Json,
    Cbor,
}

impl From<CodecChoice> for Codec {
    fn from(choice: CodecChoice) -> Self {
        match choice {
            CodecChoice::Json => Self::Json,
            CodecChoice::Cbor => Self::Cbor,
        }
    }
}

impl ClientArgs {
    /// Creates a client from these arguments and the environment. Opens no connection yet.
    pub fn connect(&self) -> Result<Kinesis, Failure> {
        self.connect_with(self.signer()?)
    }

    /// Creates a client whose credentials come from [`Kinesis::replace_credentials`]. Until then it uses those of the
    /// environment, if there are any.
    pub fn connect_for_rotation(&self) -> Result<Kinesis, Failure> {
        let credentials =
            Credentials::discover(variable, true).unwrap_or_else(|_| Credentials::placeholder());
        let signer = Signer::new(credentials.into(), self.scope("kinesis"));
        Ok(self.connect_with(signer)?.expecting_rotation())
    }

    /// Creates a client that ignores the credentials and the region of the user.
    pub fn connect_as(&self, credentials: Credentials, region: &str) -> Result<Kinesis, Failure> {
        self.connect_with(Signer::new(credentials.into(), Scope::kinesis(region)))
    }

    fn connect_with(&self, signer: Signer) -> Result<Kinesis, Failure> {
        let endpoint = self.endpoint()?;
        let tls = match endpoint.scheme() {
            Scheme::Http => None,
            Scheme::Https => {
                Some(trust::tls_config(self.ca_cert.as_deref()).map_err(Failure::usage)?)
            }
        };
        let protocol = if self.http2 {
            Protocol::Http2
        } else {
            Protocol::Http1
        };
        let route = Route::of_command(&endpoint);
        Ok(Kinesis::new(
            Connections::new(endpoint, tls, protocol, route),
            signer,
            self.codec.into(),
            self.timeout,
        ))
    }

    /// The endpoint from `--endpoint-url`, else from the environment, else `http://127.0.0.1:4567`.
    pub fn endpoint(&self) -> Result<Endpoint, Failure> {
        Endpoint::discover(self.endpoint_url.as_ref(), variable).map_err(Failure::usage)
    }

    /// The request signer, with the region and credentials from these arguments and the environment.
    pub fn signer(&self) -> Result<Signer, Failure> {
        self.signer_of("kinesis")
    }

    /// Signs requests for another AWS service, such as `dynamodb`.
    pub fn signer_of(&self, service: &'static str) -> Result<Signer, Failure> {
        let credentials = Credentials::discover(variable, self.endpoint()?.is_loopback())
            .map_err(Failure::usage)?;
        Ok(Signer::new(credentials.into(), self.scope(service)))
    }

    fn scope(&self, service: &'static str) -> Scope {
        let region = self
            .region
            .clone()
            .or_else(|| variable("AWS_REGION"))
            .or_else(|| variable("AWS_DEFAULT_REGION"));
        Scope::of_service(region.unwrap_or_else(|| "us-east-1".to_owned()), service)
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}
