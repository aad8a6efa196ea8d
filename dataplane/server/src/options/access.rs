//! The settings of authentication, of encryption at rest, and of the AWS account that a server represents.

use std::path::PathBuf;
use std::time::Duration;

use anabranch_client::command::parse_duration;
use anabranch_domain::catalog::Account;
use anabranch_domain::{AccountId, Region};
use anyhow::Context as _;
use clap::Args;
use clap::builder::BoolishValueParser;

use super::InvalidOptions;
use super::values::parse_account_id;

#[derive(Debug, Args)]
#[command(next_help_heading = "Authentication and encryption")]
pub struct AccessOptions {
    /// Accept any access key and signature, like an emulator; requests without a signature are still denied
    #[arg(
        long, value_name = "true|false", env = "ANABRANCH_ALLOW_ANONYMOUS", default_value = "false",
        default_missing_value = "true", num_args = 0..=1, require_equals = true, hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub allow_anonymous: bool,

    /// YAML file with access keys and their permissions; the server verifies every request signature (SigV4) [default
    /// for `anabranch gateway`: the access keys in labelled Secrets]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_CREDENTIALS")]
    pub credentials: Option<PathBuf>,

    /// JSON Web Key Set that verifies the ServiceAccount tokens of AssumeRoleWithWebIdentity [default for `anabranch
    /// gateway`: the keys of its cluster]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_WEB_IDENTITY_KEYS")]
    pub web_identity_keys: Option<PathBuf>,

    /// Audience that these tokens must have [default: anabranch, and anabranch/NAMESPACE for `anabranch gateway`]
    #[arg(long, value_name = "TEXT", env = "ANABRANCH_WEB_IDENTITY_AUDIENCE")]
    pub web_identity_audience: Option<String>,

    /// Maximum difference between the date of a signed request and this machine's clock
    #[arg(long, value_name = "TIME", env = "ANABRANCH_CLOCK_SKEW_MAX", default_value = "15m", value_parser = parse_duration)]
    pub clock_skew_max: Duration,

    /// YAML file with the keys for encryption at rest [default for `anabranch standalone`: encryption-keys.yaml in the
    /// data directory, created at the first start]
    #[arg(long, value_name = "FILE", env = "ANABRANCH_ENCRYPTION_KEYS")]
    pub encryption_keys: Option<PathBuf>,

    /// AWS account ID in ARNs
    #[arg(long, value_name = "12 DIGITS", env = "ANABRANCH_ACCOUNT_ID", default_value = "000000000000", value_parser = parse_account_id)]
    pub account_id: String,

    /// AWS region in ARNs; clients must sign for this region, unless --allow-anonymous is set
    #[arg(
        long,
        value_name = "NAME",
        env = "ANABRANCH_REGION",
        default_value = "us-east-1"
    )]
    pub region: String,
}

/// How clients authenticate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authentication {
    /// Any access key and signature are accepted, as in an emulator. For local use only.
    Anonymous,
    /// Signatures are verified with the access keys in this file.
    Credentials(PathBuf),
}

impl AccessOptions {
    /// The authentication method, or `None` if neither `--credentials` nor `--allow-anonymous` is set.
    pub(crate) fn authentication(&self) -> Result<Option<Authentication>, InvalidOptions> {
        match (&self.credentials, self.allow_anonymous) {
            (Some(path), false) => Ok(Some(Authentication::Credentials(path.clone()))),
            (None, true) => Ok(Some(Authentication::Anonymous)),
            (None, false) => Ok(None),
            (Some(_), true) => Err(InvalidOptions(
                "--credentials and --allow-anonymous exclude each other".to_owned(),
            )),
        }
    }

    pub(crate) fn account(&self) -> anyhow::Result<Account> {
        account(&self.account_id, &self.region)
    }
}

/// Parses the values of `--account-id` and `--region`.
pub(crate) fn account(id: &str, region: &str) -> anyhow::Result<Account> {
    let id: AccountId = id.parse().with_context(|| format!("account id `{id}`"))?;
    let region: Region = region
        .parse()
        .with_context(|| format!("region `{region}`"))?;
    Ok(Account::new(id, region))
}
