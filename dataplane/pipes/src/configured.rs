//! A pipe with the Secrets that it uses, so that a changed password restarts exactly the pipes that need it.

use anabranch_crds::desired_pipe::Target;
use anabranch_crds::{DesiredPipe, Secrets};

use crate::connection::Connector;
use crate::environment::Environment;

#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredPipe {
    pub pipe: DesiredPipe,
    pub(crate) secrets: Secrets,
}

impl ConfiguredPipe {
    pub fn new(pipe: DesiredPipe, all: &Secrets) -> Self {
        let used = pipe.secret_names().into_iter();
        let secrets = used.filter_map(|name| Some((name.to_owned(), all.get(name)?.clone())));
        Self {
            secrets: secrets.collect(),
            pipe,
        }
    }

    pub(crate) fn connector<'a>(&'a self, environment: &'a Environment) -> Connector<'a> {
        Connector::new(&self.secrets, &environment.connections)
    }

    /// The member of `to` in the manifest.
    pub(crate) fn target_name(&self) -> &'static str {
        match self.pipe.target {
            Target::Function(_) => "function",
            Target::Http(_) => "http",
            Target::Webhook(_) => "webhook",
            Target::Sns(_) => "sns",
            Target::Alertmanager(_) => "alertmanager",
            Target::Stream(_) => "stream",
            Target::S3(_) => "s3",
            Target::Postgres(_) => "postgresql",
            Target::OpenSearch(_) => "opensearch",
            Target::Iceberg(_) => "iceberg",
            Target::Redshift(_) => "redshift",
        }
    }
}
