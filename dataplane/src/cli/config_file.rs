//! `--config FILE`: a YAML map. Its keys are the long flags without the leading dashes.
//!
//! The values become the defaults of the command's arguments. So clap checks all values in the same way and applies the
//! precedence flag > environment variable > config file > default.

use std::path::Path;

use anabranch_client::command::Failure;
use anabranch_user_files::{Yaml, read_text};
use serde_json::Value;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Names and values of the settings in one file. Values are formatted as on the command line.
pub(super) type Settings = Vec<(String, String)>;

/// Reads the settings in `path`. Rejects names that are not in `names`.
pub(super) fn read(path: &Path, names: &[String]) -> Result<Settings, Failure> {
    let text = read_text(path, FILE_BYTES_MAX).map_err(|error| {
        Failure::usage(format!(
            "cannot read the config file {}: {error}",
            path.display()
        ))
    })?;
    parse(&text, names).map_err(|reason| Failure::usage(format!("in {}: {reason}", path.display())))
}

/// Makes `settings` the default values of the arguments with the same names.
pub(super) fn set_defaults(command: clap::Command, settings: &Settings) -> clap::Command {
    settings.iter().fold(command, |command, (name, value)| {
        command.mut_arg(argument_id(name), |argument| {
            argument.default_value(value.clone())
        })
    })
}

/// The argument ID that clap derives for the flag `--name`.
fn argument_id(name: &str) -> String {
    name.replace('-', "_")
}

fn parse(text: &str, names: &[String]) -> Result<Settings, String> {
    let map = match Yaml::parse(text).map_err(|error| error.to_string())? {
        Value::Null => return Ok(Vec::new()),
        Value::Object(map) => map,
        _ => {
            return Err(
                "expected a YAML map of settings, such as `listen: 127.0.0.1:4567`".to_owned(),
            );
        }
    };
    map.into_iter()
        .map(|(key, value)| setting(&key, &value, names))
        .collect()
}

fn setting(key: &str, value: &Value, names: &[String]) -> Result<(String, String), String> {
    if !names.iter().any(|name| name == key) {
        return Err(match nearest(key, names) {
            Some(name) => format!("unknown setting `{key}`; did you mean `{name}`?"),
            None => {
                format!(
                    "unknown setting `{key}`; see `anabranch standalone --help` for all settings"
                )
            }
        });
    }
    let value = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Bool(truth) => truth.to_string(),
        Value::Null => {
            return Err(format!(
                "`{key}` has no value: write one, or remove the line"
            ));
        }
        _ => return Err(format!("`{key}` must be a single value, not a list or map")),
    };
    Ok((key.to_owned(), value))
}

/// The known name most similar to `key`, if any is similar enough for a typing error.
fn nearest<'a>(key: &str, names: &'a [String]) -> Option<&'a str> {
    let without_separators = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let typed = without_separators(key);
    let (distance, name) = names
        .iter()
        .map(|name| {
            (
                strsim::damerau_levenshtein(&typed, &without_separators(name)),
                name,
            )
        })
        .min()?;
    (distance <= 1 + name.len() / 4).then_some(name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Vec<String> {
        ["listen", "data-dir", "allow-anonymous", "tail-cache-bytes"]
            .map(str::to_owned)
            .to_vec()
    }

    #[test]
    fn scalars_are_formatted_as_on_the_command_line() {
        let settings = parse(
            "listen: 127.0.0.1:1\nallow-anonymous: true\ntail-cache-bytes: 1024\n",
            &names(),
        );
        let expected = [
            ("allow-anonymous", "true"),
            ("listen", "127.0.0.1:1"),
            ("tail-cache-bytes", "1024"),
        ];
        assert_eq!(
            settings,
            Ok(expected
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .to_vec())
        );
    }

    #[test]
    fn an_empty_file_sets_nothing() {
        assert_eq!(parse("# nothing yet\n", &names()), Ok(Vec::new()));
    }

    #[test]
    fn an_unknown_key_is_refused_with_the_most_similar_name() {
        for key in ["data_dir", "dataDir", "data-dri", "datadir"] {
            let error = parse(&format!("{key}: /tmp/x"), &names()).expect_err("unknown key");
            assert!(error.contains("did you mean `data-dir`"), "{error}");
        }
        assert!(
            parse("colour: red", &names())
                .expect_err("unknown key")
                .contains("--help")
        );
    }

    #[test]
    fn an_empty_value_is_named_as_such() {
        let error = parse("listen:\n", &names()).expect_err("no value");
        assert!(error.starts_with("`listen` has no value"), "{error}");
    }

    #[test]
    fn a_list_is_refused_with_the_name_of_its_key() {
        assert!(
            parse("listen: [1, 2]", &names())
                .expect_err("a list")
                .contains("`listen`")
        );
    }
}
