//! Reads the manifests that `-f` names, and prints manifests and what has happened to them.

use std::path::PathBuf;

use anabranch_client::command::{Failure, print_line, print_message};
use anabranch_crds::{Manifests, pipe_loops};
use anabranch_pipes::ConfiguredPipe;
use anabranch_user_files::write_yaml;
use anyhow::anyhow;
use clap::Args;
use serde_json::Value;

#[derive(Debug, Args)]
pub(crate) struct FileArgs {
    /// YAML or JSON file with manifests, a directory of such files, or - for standard input. Can be repeated
    #[arg(long, short, value_name = "FILE", required = true, alias = "filename")]
    file: Vec<PathBuf>,
}

impl FileArgs {
    pub(crate) fn read(&self) -> anyhow::Result<Manifests> {
        let paths = self.file.iter().map(|file| match file.to_str() {
            Some("-") => PathBuf::from("/dev/stdin"),
            _ => file.clone(),
        });
        let manifests = Manifests::read_files(&paths.collect::<Vec<_>>())?;
        for warning in &manifests.warnings {
            print_message(&format!("warning: {warning}"));
        }
        Ok(manifests)
    }

    /// Reads the manifests, and rejects invalid pipes before anything is sent.
    pub(crate) fn read_checked(&self) -> anyhow::Result<Manifests> {
        let manifests = self.read()?;
        for pipe in &manifests.pipes {
            ConfiguredPipe::check(pipe).map_err(|error| anyhow!("pipe {}: {error}", pipe.name))?;
        }
        if let Some((name, problem)) = pipe_loops(&manifests.pipes).pop_first() {
            return Err(anyhow!("pipe {name}: {problem}"));
        }
        Ok(manifests)
    }
}

/// The kind and the name of a document, for messages.
pub(crate) fn title(document: &Value) -> String {
    match (
        document["kind"].as_str(),
        document["metadata"]["name"].as_str(),
    ) {
        (Some(kind), Some(name)) => format!("{kind} {name}"),
        (Some(kind), None) => format!("a {kind} without a name"),
        (None, _) => "a document without a kind".to_owned(),
    }
}

/// Prints one YAML document, with a comment that names its owner.
pub(crate) fn print_manifest(manifest: &Value, owner: Option<&str>) -> Result<(), Failure> {
    let text = write_yaml(manifest).map_err(anyhow::Error::new)?;
    print_line("---")?;
    if let Some(owner) = owner {
        // A line break in the name would end the comment.
        let words: Vec<_> = owner.split_whitespace().collect();
        print_line(&format!("# Managed by {}.", words.join(" ")))?;
    }
    Ok(print_line(text.strip_suffix('\n').unwrap_or(&text))?)
}
