//! Reads AWS's model from the `botocore` of the tests. `tools/setup/unit.sh` says where it is.

use std::env;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

const PATH_VARIABLE: &str = "BOTOCORE_KINESIS_MODEL";

/// AWS's service model.
pub(crate) struct Model(Value);

/// The names of an operation's input and output shapes.
pub(crate) struct Operation<'m> {
    pub(crate) input: Option<&'m str>,
    pub(crate) output: Option<&'m str>,
}

impl Model {
    /// `None` if the variable is not set. Any other `botocore` than that of the tests may have an older or a newer model.
    pub(crate) fn load() -> Option<Self> {
        let Ok(path) = env::var(PATH_VARIABLE) else {
            eprintln!("SKIPPED: set {PATH_VARIABLE} to the output of tools/setup/model.sh");
            return None;
        };
        let text = if Path::new(&path)
            .extension()
            .is_some_and(|extension| extension == "gz")
        {
            output_of(Command::new("gzip").args(["-dc", &path])).expect("gzip unpacks the model")
        } else {
            std::fs::read(&path).expect("the model can be read")
        };
        Some(Model(
            serde_json::from_slice(&text).expect("the model is JSON"),
        ))
    }

    pub(crate) fn operations(&self) -> impl Iterator<Item = (&str, Operation<'_>)> {
        let operations = self.0["operations"]
            .as_object()
            .expect("a model has operations");
        operations.iter().map(|(name, operation)| {
            let shape = |role: &str| operation[role]["shape"].as_str();
            (
                name.as_str(),
                Operation {
                    input: shape("input"),
                    output: shape("output"),
                },
            )
        })
    }

    /// The error shapes, and whether each is a server error.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (&str, bool)> {
        let shapes = self.0["shapes"].as_object().expect("a model has shapes");
        let errors = shapes
            .iter()
            .filter(|(_, shape)| shape["exception"] == true);
        errors.map(|(name, shape)| (name.as_str(), shape["fault"] == true))
    }

    pub(crate) fn shape(&self, name: &str) -> &Value {
        &self.0["shapes"][name]
    }
}

fn output_of(command: &mut Command) -> Option<Vec<u8>> {
    let output = command.output().ok()?;
    output.status.success().then_some(output.stdout)
}
