//! Credentials from the AWS environment variables, then from the shared credentials file. Endpoints on this machine
//! fall back to placeholder credentials.

use std::path::PathBuf;
use std::{fmt, io};

use anabranch_user_files::read_text;
use anabranch_wire::sigv4::{SecretKey, SigningCredentials};

const FILE_BYTES_MAX: u64 = 4 << 20;

/// An AWS access key with its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub access_key_id: String,
    pub secret_access_key: String,
    pub session_token: Option<String>,
}

/// Why the user has no credentials.
#[derive(Debug, thiserror::Error)]
pub enum NoCredentials {
    #[error("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")]
    NoSecret,
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable { path: PathBuf, cause: io::Error },
    #[error("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")]
    NotFound,
}

impl Credentials {
    /// Finds the credentials. With `loopback`, missing credentials are replaced by placeholders.
    pub fn discover(
        environment: impl Fn(&str) -> Option<String>,
        loopback: bool,
    ) -> Result<Self, NoCredentials> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        match (
            variable("AWS_ACCESS_KEY_ID"),
            variable("AWS_SECRET_ACCESS_KEY"),
        ) {
            (Some(access_key_id), Some(secret_access_key)) => {
                let session_token = variable("AWS_SESSION_TOKEN");
                return Ok(Self {
                    access_key_id,
                    secret_access_key,
                    session_token,
                });
            }
            (Some(_), None) => return Err(NoCredentials::NoSecret),
            _ => {}
        }
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let path = variable("AWS_SHARED_CREDENTIALS_FILE")
            .map(PathBuf::from)
            .or_else(|| Some(PathBuf::from(variable("HOME")?).join(".aws/credentials")));
        let mut unreadable = None;
        let file = path.and_then(|path| match read_text(&path, FILE_BYTES_MAX) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(cause) => {
                unreadable = Some(NoCredentials::Unreadable { path, cause });
                None
            }
        });
        if let Some(found) = file.and_then(|text| Self::from_profile(&text, &profile)) {
            return Ok(found);
        }
        if loopback {
            return Ok(Self::placeholder());
        }
        Err(unreadable.unwrap_or(NoCredentials::NotFound))
    }

    /// Emulators and `--allow-anonymous` accept any credentials, but refuse a request without a signature.
    pub fn placeholder() -> Self {
        Self {
            access_key_id: "anabranch".to_owned(),
            secret_access_key: "anabranch".to_owned(),
            session_token: None,
        }
    }

    /// Reads one section of the shared credentials file, in the forms that the AWS CLI accepts.
    fn from_profile(text: &str, profile: &str) -> Option<Self> {
        let mut is_in_profile = false;
        let mut id = None;
        let mut secret = None;
        let mut session_token = None;
        for line in text.lines().map(str::trim) {
            if let Some((section, _comment)) =
                line.strip_prefix('[').and_then(|rest| rest.split_once(']'))
            {
                is_in_profile = section.trim() == profile;
            } else if is_in_profile && let Some((name, value)) = line.split_once(['=', ':']) {
                let value = Some(value.trim().to_owned());
                match name.trim().to_ascii_lowercase().as_str() {
                    "aws_access_key_id" => id = value,
                    "aws_secret_access_key" => secret = value,
                    "aws_session_token" => session_token = value,
                    _ => {}
                }
            }
        }
        Some(Self {
            access_key_id: id?,
            secret_access_key: secret?,
            session_token,
        })
    }
}

impl From<Credentials> for SigningCredentials {
    fn from(credentials: Credentials) -> Self {
        Self {
            access_key_id: credentials.access_key_id,
            secret: SecretKey::new(&credentials.secret_access_key),
            session_token: credentials.session_token,
        }
    }
}

/// Omits the secret and the session token.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_wins_over_the_credentials_file() {
        let environment = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" => Some("id".to_owned()),
            "AWS_SECRET_ACCESS_KEY" => Some("secret".to_owned()),
            _ => None,
        };
        let found = Credentials::discover(environment, false).expect("both are set");
        assert_eq!(
            (
                found.access_key_id.as_str(),
                found.secret_access_key.as_str()
            ),
            ("id", "secret")
        );
        assert!(!format!("{found:?}").contains("secret"));
    }

    #[test]
    fn an_access_key_without_its_secret_is_an_error() {
        let environment = |name: &str| (name == "AWS_ACCESS_KEY_ID").then(|| "id".to_owned());
        assert!(Credentials::discover(environment, true).is_err());
    }

    #[test]
    fn only_a_loopback_endpoint_gets_placeholder_credentials() {
        assert!(Credentials::discover(|_| None, true).is_ok());
        assert!(
            Credentials::discover(|_| None, false)
                .expect_err("none")
                .to_string()
                .contains("AWS_ACCESS_KEY_ID")
        );
    }

    #[test]
    fn a_profile_is_read_from_its_section() {
        let text = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n\n[work]\naws_access_key_id=c\naws_secret_access_key=d\naws_session_token=e\n";
        let found = Credentials::from_profile(text, "work").expect("it is there");
        assert_eq!(found.access_key_id, "c");
        assert_eq!(found.session_token.as_deref(), Some("e"));
        assert_eq!(Credentials::from_profile(text, "play"), None);
    }

    #[test]
    fn a_profile_may_have_capitals_colons_and_a_comment() {
        let text = "[work] # since May\nAWS_ACCESS_KEY_ID = c\naws_secret_access_key: d=\n";
        let found = Credentials::from_profile(text, "work").expect("it is there");
        assert_eq!(found.access_key_id, "c");
        assert_eq!(found.secret_access_key, "d=");
    }
}
