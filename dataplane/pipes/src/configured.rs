//! A pipe with the Secrets that it uses, so that a changed password restarts exactly the pipes that need it.

use anabranch_crds::{DesiredPipe, Secrets};

use crate::connection::Connector;
use crate::environment::Environment;
use crate::filter::Filter;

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

    /// Finds the errors in a manifest that its schema cannot. The error says what to write instead.
    pub fn check(pipe: &DesiredPipe) -> Result<(), String> {
        Filter::parse(&pipe.filter).map(drop)
    }

    pub(crate) fn connector<'a>(&'a self, environment: &'a Environment) -> Connector<'a> {
        Connector::new(&self.secrets, &environment.connections)
    }

    /// The member of `to` in the manifest.
    pub(crate) fn target_name(&self) -> &'static str {
        self.pipe.target.name()
    }
}
