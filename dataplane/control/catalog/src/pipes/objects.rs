//! The pipes and Secrets of a single server, and the rules for changing them. Pure.
//!
//! **Invariants:** a name is either in the files of `--manifests` or applied. A Secret is stored while an applied pipe or a stream
//! names it. So is a `ConfigMap`, which is among the Secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_crds::data_stream::RecordFormat;
use anabranch_crds::desired_pipe::is_in_future;
use anabranch_crds::labels::RUNTIME_API_PORT;
use anabranch_crds::refusal::RESET_TO_FUTURE;
use anabranch_crds::{DesiredPipe, Pipe, Secrets, pipe_loops};

use super::PipeCatalogError::{self, NotFound, Rejected};
use super::channel_store::channel_id;
use super::portable;
use super::stored::{SecretEntries, StoredPipe, Unreadable};
use super::{Applied, ApplyOutcome, PipeCheck, PipeObject};

/// The scope of UIDs. A restore brings back pipes and positions together, so one is enough.
pub(super) const SCOPE: &str = "local";
const PIPES_MAX: usize = 10_000;
const IN_FILE: &str = "it is in the files of --manifests: change it there, and restart the server";

#[derive(Clone, Debug, Default)]
pub(super) struct Objects {
    /// In the order of their documents, which decides the ports of their functions.
    pub file_pipes: Arc<Vec<PipeObject>>,
    pub file_secrets: Arc<Secrets>,
    pub pipes: BTreeMap<String, Arc<Result<StoredPipe, Unreadable>>>,
    pub secrets: BTreeMap<String, Result<SecretEntries, Unreadable>>,
    /// The keys of the Secrets and `ConfigMap`s that streams name. Not stored.
    pub of_streams: BTreeSet<String>,
    /// Why pipes cannot start. Not stored.
    pub problems: BTreeMap<String, String>,
}

/// The check of a new pipe, and the sources of its UID, its start time and its port.
pub(super) struct NewPipeContext<'a> {
    pub check: PipeCheck,
    pub random: &'a dyn Fn() -> u128,
    /// Milliseconds since 1970.
    pub now: i64,
    /// The lowest port for a Runtime API. `None`: the system chooses one at each start.
    pub first_port: Option<u16>,
}

impl Objects {
    pub(super) fn list(&self) -> Vec<PipeObject> {
        let applied = self
            .pipes
            .iter()
            .map(|(name, stored)| self.object(name, stored));
        let all = self.file_pipes.iter().cloned().chain(applied);
        let with_problem = |mut object: PipeObject| {
            object.status.state = self.problems.get(&object.name).cloned();
            object
        };
        all.map(with_problem).collect()
    }

    /// The applied pipes that `CreateChannel` has made.
    pub(super) fn of_channels(&self) -> impl Iterator<Item = &Pipe> {
        self.pipes
            .values()
            .filter_map(|stored| readable_manifest(stored))
            .filter(|pipe| channel_id(pipe).is_some())
    }

    pub(super) fn all_secrets(&self) -> Secrets {
        self.secrets
            .iter()
            .filter_map(|(name, entries)| Some((name.clone(), entries.clone().ok()?)))
            .chain(Secrets::clone(&self.file_secrets))
            .collect()
    }

    fn object(&self, name: &str, stored: &Result<StoredPipe, Unreadable>) -> PipeObject {
        let stored = match stored {
            Ok(stored) => stored,
            Err(error) => return PipeObject::unreadable(name.into(), error),
        };
        let manifest = match &stored.manifest {
            Ok(manifest) => manifest,
            Err(error) => return PipeObject::unreadable(name.into(), error),
        };

        let mut object = PipeObject::new(manifest.clone(), Some(stored.uid.clone()));
        object.generation = Some(stored.generation);
        if let Ok(desired) = &mut object.desired {
            desired.latest_at = stored.latest_at;
        }
        if let Ok(desired) = &object.desired
            && let Some(error) = self.unreadable_secret(desired)
        {
            object.desired = Err(error);
        }
        object
    }

    /// The error for the first Secret of `pipe` that this release cannot read.
    fn unreadable_secret(&self, pipe: &DesiredPipe) -> Option<String> {
        pipe.secret_names().into_iter().find_map(|secret| {
            let error = self.secrets.get(secret)?.as_ref().err()?;
            Some(format!(
                "this release cannot read the Secret {secret}: {error}: apply it again"
            ))
        })
    }

    /// Adds the objects of the files. They replace applied ones with their names, as a later `apply` would.
    pub(super) fn set_files(&mut self, pipes: &[Pipe], secrets: &Secrets) {
        let objects = pipes
            .iter()
            .map(|pipe| PipeObject::new(portable(pipe), None));
        self.file_pipes = Arc::new(objects.collect());
        self.file_secrets = Arc::new(secrets.clone());
        for object in &*self.file_pipes {
            self.pipes.remove(&object.name);
        }
        self.secrets.retain(|name, _| !secrets.contains_key(name));
        self.remove_unused_secrets();
    }

    pub(super) fn apply(
        &mut self,
        pipes: &[Pipe],
        secrets: Secrets,
        context: &NewPipeContext<'_>,
    ) -> Result<Vec<Applied>, PipeCatalogError> {
        let mut applied = Vec::new();
        for pipe in pipes {
            let name = pipe.metadata.name.as_deref().unwrap_or_default();
            let result = self.apply_pipe(name, portable(pipe), &secrets, context);
            applied.push(result.map_err(|error| Rejected(format!("pipe {name}: {error}")))?);
        }
        if self.pipes.len() > PIPES_MAX {
            return Err(Rejected(format!("a server takes {PIPES_MAX} pipes")));
        }
        self.check_loops(&applied)?;
        let used = self.used_secrets().names;
        for (name, entries) in secrets {
            let (kind, shown) = match RecordFormat::config_map_name(&name) {
                Some(own) => ("ConfigMap", own),
                None => ("Secret", name.as_str()),
            };
            let outcome = match self.file_secrets.get(&name) {
                Some(of_file) if *of_file == entries => ApplyOutcome::Unchanged,
                Some(_) => return Err(Rejected(format!("{kind} {shown}: {IN_FILE}"))),
                None if !used.contains(&name) => ApplyOutcome::Unused,
                None => {
                    let entries = Ok(entries);
                    let before = self.secrets.insert(name.clone(), entries.clone());
                    ApplyOutcome::of(before, &entries)
                }
            };
            applied.push(Applied::new(&kind.to_lowercase(), shown, outcome));
        }
        self.remove_unused_secrets();
        Ok(applied)
    }

    fn apply_pipe(
        &mut self,
        name: &str,
        mut pipe: Pipe,
        secrets: &Secrets,
        context: &NewPipeContext<'_>,
    ) -> Result<Applied, String> {
        let desired = DesiredPipe::of(&pipe).map_err(|error| error.to_string())?;
        (context.check)(&desired).map_err(|error| error.to_string())?;
        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !name.starts_with(|first: char| first.is_ascii_lowercase())
            || !name.bytes().all(is_allowed)
        {
            return Err("the name must begin with a-z, and have only a-z, 0-9 and '-'".to_owned());
        }
        if self.is_in_file(name) {
            return Err(IN_FILE.to_owned());
        }
        let is_missing = |secret: &&str| {
            !secrets.contains_key(*secret)
                && !self.secrets.contains_key(*secret)
                && !self.file_secrets.contains_key(*secret)
        };
        if let Some(secret) = desired.secret_names().into_iter().find(is_missing) {
            return Err(format!("no Secret {secret}: apply it with the pipe"));
        }
        let before = match self.pipes.get(name).map(AsRef::as_ref) {
            Some(Err(error)) => return Err(format!("{error}: run the release that wrote it")),
            Some(Ok(before)) => Some(before),
            None => None,
        };
        // The outer option says whether the pipe exists, and the inner one whether its manifest is readable.
        let old = before.map(|stored| stored.manifest.as_ref().ok());
        let resets_to_future = |from: &String| {
            let is_new = |old: &Pipe| old.spec.from.as_ref() != Some(from);
            old.flatten().is_some_and(is_new) && is_in_future(from, context.now)
        };
        if desired.from.as_ref().is_some_and(resets_to_future) {
            return Err(format!("spec.from: {RESET_TO_FUTURE}"));
        }
        let mut port = None;
        if desired.function().is_some_and(|it| it.port.is_none()) {
            let wanted = port_annotation(&pipe).or(old.flatten().and_then(port_annotation));
            port = self.choose_port(name, wanted, context.first_port)?;
        }
        if let Some(port) = port {
            let annotations = pipe.metadata.annotations.get_or_insert_default();
            annotations.insert(RUNTIME_API_PORT.to_owned(), port.to_string());
        }
        let outcome = ApplyOutcome::of(old, &Some(&pipe));
        let has_same_spec = old.flatten().is_some_and(|old| old.spec == pipe.spec);
        let new_uid = || format!("{SCOPE}/{:032x}", (context.random)());
        let stored = StoredPipe {
            uid: before.map_or_else(new_uid, |it| it.uid.clone()),
            generation: before.map_or(0, |it| it.generation) + i64::from(!has_same_spec),
            latest_at: (desired.from.as_deref() == Some("Latest"))
                .then(|| before.and_then(|it| it.latest_at).unwrap_or(context.now)),
            manifest: Ok(pipe),
        };
        self.pipes.insert(name.to_owned(), Arc::new(Ok(stored)));
        Ok(Applied {
            runtime_api_port: port,
            ..Applied::new("pipe", name, outcome)
        })
    }

    /// A loop among the stored pipes does not keep other pipes from being applied.
    fn check_loops(&self, applied: &[Applied]) -> Result<(), PipeCatalogError> {
        let names: BTreeSet<_> = applied.iter().map(|it| &it.name).collect();
        let objects = self.list().into_iter();
        let mut pipes: Vec<_> = objects.filter_map(|it| it.desired.ok()).collect();
        pipes.sort_by_key(|it| names.contains(&it.name));
        let mut loops = pipe_loops(&pipes).into_iter();
        match loops.find(|(name, _)| names.contains(name)) {
            Some((name, problem)) => Err(Rejected(format!("pipe {name}: {problem}"))),
            None => Ok(()),
        }
    }

    /// A function keeps its port, because its process would otherwise get the records of another pipe.
    fn choose_port(
        &self,
        name: &str,
        wanted: Option<&str>,
        first: Option<u16>,
    ) -> Result<Option<u16>, String> {
        let taken: BTreeMap<u16, &String> = self
            .pipes
            .iter()
            .filter(|(other, _)| *other != name)
            .filter_map(|(other, stored)| {
                let port = port_annotation(readable_manifest(stored)?)?.parse().ok()?;
                Some((port, other))
            })
            .collect();
        let Some(wanted) = wanted else {
            let free = |first| (first..=u16::MAX).find(|port| !taken.contains_key(port));
            let no_port = || format!("no port is left: set the annotation {RUNTIME_API_PORT}");
            return first
                .map(|first| free(first).ok_or_else(no_port))
                .transpose();
        };
        let port = wanted
            .parse::<u16>()
            .ok()
            .filter(|port| *port > 0)
            .ok_or_else(|| format!("{RUNTIME_API_PORT} must be a port, such as 9101"))?;
        match taken.get(&port) {
            Some(other) => Err(format!("the function of {other} has the port {port}")),
            None => Ok(Some(port)),
        }
    }

    pub(super) fn delete(&mut self, name: &str) -> Result<(), PipeCatalogError> {
        if self.is_in_file(name) {
            return Err(Rejected(format!("pipe {name}: {IN_FILE}")));
        }
        let removed = self.pipes.remove(name);
        removed.ok_or_else(|| NotFound(name.to_owned()))?;
        self.remove_unused_secrets();
        Ok(())
    }

    fn is_in_file(&self, name: &str) -> bool {
        self.file_pipes.iter().any(|it| it.name == name)
    }

    fn used_secrets(&self) -> UsedSecrets {
        let mut names = self.of_streams.clone();
        let mut is_complete = true;
        for stored in self.pipes.values() {
            match readable_manifest(stored).map(DesiredPipe::of) {
                Some(Ok(pipe)) => names.extend(pipe.secret_names().into_iter().map(str::to_owned)),
                Some(Err(_)) | None => is_complete = false,
            }
        }
        UsedSecrets { names, is_complete }
    }

    fn remove_unused_secrets(&mut self) {
        let used = self.used_secrets();
        if used.is_complete {
            self.secrets.retain(|name, _| used.names.contains(name));
        }
    }
}

/// The Secrets that applied pipes and streams name.
struct UsedSecrets {
    names: BTreeSet<String>,
    /// False if a pipe is unreadable, and so may name any Secret.
    is_complete: bool,
}

fn readable_manifest(stored: &Result<StoredPipe, Unreadable>) -> Option<&Pipe> {
    stored.as_ref().ok()?.manifest.as_ref().ok()
}

pub(super) fn port_annotation(pipe: &Pipe) -> Option<&str> {
    let annotations = pipe.metadata.annotations.as_ref()?;
    annotations.get(RUNTIME_API_PORT).map(String::as_str)
}
