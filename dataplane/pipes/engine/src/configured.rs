//! A pipe with the Secrets that it uses, so that a changed password restarts exactly the pipes that need it.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_crds::desired_pipe::Target;
use anabranch_crds::manifest::InvalidManifest;
use anabranch_crds::{DesiredPipe, Secrets, pipe_loops};
use anabranch_pipes_records::{DeliveryError, Filter};
use anabranch_pipes_targets::{Connector, Environment, SecretMask};

/// The manifest of a pipe, with everything else that a run of it depends on.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredPipe {
    pub pipe: DesiredPipe,
    pub(crate) secrets: Secrets,
    /// Why the pipe must not run together with the other pipes: it is part of a loop.
    pub(crate) problem: Option<String>,
    /// The other pipes, those without a problem first. The list is empty if this pipe has no `problem`.
    others: Vec<DesiredPipe>,
}

impl ConfiguredPipe {
    /// Configures pipes that run together. Of the pipes in a loop, the newest does not run, or else one whose target is a stream.
    pub fn all(pipes: &[DesiredPipe], secrets: &Secrets) -> Vec<Arc<Self>> {
        let mut ordered: Vec<_> = pipes.iter().collect();
        ordered.sort_by_key(|pipe| {
            (
                pipe.created_at,
                matches!(pipe.target, Target::Stream(_)),
                &pipe.name,
            )
        });
        let loops = pipe_loops(ordered);

        let configure = |pipe: &DesiredPipe| {
            let mut configured = Self::new(pipe.clone(), secrets);
            if let Some(problem) = loops.get(&pipe.name) {
                configured.problem = Some(problem.clone());
                let others = pipes.iter().filter(|other| other.name != pipe.name);
                configured.others = others.cloned().collect();
                configured
                    .others
                    .sort_by_key(|other| loops.contains_key(&other.name));
            }
            Arc::new(configured)
        };
        pipes.iter().map(configure).collect()
    }

    /// The problem that remains while the pipes in `paused` do not run. A pause by command is in no manifest.
    pub(crate) fn problem_without(&self, paused: &BTreeSet<String>) -> Option<String> {
        let running = self
            .others
            .iter()
            .filter(|other| !paused.contains(&other.name));
        pipe_loops(running.chain([&self.pipe])).remove(&self.pipe.name)
    }

    pub(crate) fn new(pipe: DesiredPipe, all: &Secrets) -> Self {
        let secrets = pipe
            .secret_names()
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), all.get(name)?.clone())));
        Self {
            secrets: secrets.collect(),
            problem: None,
            others: Vec::new(),
            pipe,
        }
    }

    /// Finds the errors in a manifest that its schema cannot. The error says what to write instead.
    pub fn check(pipe: &DesiredPipe) -> Result<(), InvalidManifest> {
        Filter::parse(&pipe.filter)
            .map(drop)
            .map_err(InvalidManifest::new)
    }

    /// Hides the pipe's Secrets in an error.
    pub(crate) fn secret_mask(&self) -> SecretMask {
        SecretMask::of(&self.secrets)
    }

    pub(crate) fn connector<'a>(&'a self, environment: &'a Environment) -> Connector<'a> {
        Connector::new(&self.secrets, &environment.connections)
    }

    /// Fails if a bucket of the pipe is missing, or its store does not know the keys.
    pub(crate) async fn check_buckets(
        &self,
        environment: &Environment,
    ) -> Result<(), DeliveryError> {
        let files = match &self.pipe.target {
            Target::S3(settings) => Some(&settings.location),
            _ => None,
        };
        for location in files.into_iter().chain(&self.pipe.failure_bucket) {
            self.connector(environment).check_bucket(location).await?;
        }
        Ok(())
    }

    /// The member of `to` in the manifest.
    pub(crate) fn target_name(&self) -> &'static str {
        self.pipe.target.name()
    }
}
