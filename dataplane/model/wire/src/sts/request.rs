//! The request and the response in the Query protocol.

use std::time::Duration;

use crate::query_form::field;
use crate::service::escape_xml;
use crate::{ApiError, ErrorKind};

const DURATION_SECS_MIN: u64 = 900;
const TOKEN_CHARS_MAX: usize = 20_000;
const ARN_CHARS_MAX: usize = 2048;

/// A valid request. No `Debug`, because the token is a secret.
pub struct AssumeRoleInput {
    pub role_arn: String,
    pub session_name: String,
    pub token: String,
    pub duration: Duration,
}

impl AssumeRoleInput {
    /// The default duration of a session, and the default maximum of a role at AWS.
    pub const DURATION_MAX: Duration = Duration::from_hours(1);

    pub fn parse(form: &[u8]) -> Result<Self, ApiError> {
        let invalid = |message: String| ApiError::new(ErrorKind::ValidationError, message);
        let text = |name: &str, min: usize, max: usize| {
            let value = field(form, name).filter(|value| (min..=max).contains(&value.len()));
            value.ok_or_else(|| invalid(format!("{name} must have {min} to {max} characters.")))
        };
        // To ignore a session policy would grant more than the caller has asked for.
        let has = |name| field(form, name).is_some_and(|value| !value.is_empty());
        if has("Policy") || has("PolicyArns.member.1.arn") {
            let message = "Anabranch has no session policies. Use a role with fewer permissions.";
            return Err(invalid(message.to_owned()));
        }
        let session_name = text("RoleSessionName", 2, 64)?;
        let is_allowed =
            |letter: char| letter.is_ascii_alphanumeric() || "_+=,.@-".contains(letter);
        if !session_name.chars().all(is_allowed) {
            let message = "RoleSessionName must have only letters, digits or any of _ + = , . @ -";
            return Err(invalid(message.to_owned()));
        }
        let max = Self::DURATION_MAX.as_secs();
        let secs = field(form, "DurationSeconds")
            .map_or(Some(max), |text| text.parse().ok())
            .filter(|secs| (DURATION_SECS_MIN..=max).contains(secs))
            .ok_or_else(|| {
                invalid(format!(
                    "DurationSeconds must be between {DURATION_SECS_MIN} and {max}."
                ))
            })?;
        Ok(Self {
            role_arn: text("RoleArn", 20, ARN_CHARS_MAX)?,
            session_name,
            // SDKs send the file as it is, also with a line break at its end.
            token: text("WebIdentityToken", 4, TOKEN_CHARS_MAX)?
                .trim()
                .to_owned(),
            duration: Duration::from_secs(secs),
        })
    }
}

/// Temporary credentials, and for whom they are. No `Debug`, because they are secret.
pub struct AssumeRoleOutput<'a> {
    pub access_key_id: &'a str,
    pub secret_access_key: &'a str,
    pub session_token: &'a str,
    /// RFC 3339.
    pub expiration: &'a str,
    pub subject: &'a str,
    pub audience: &'a str,
    pub assumed_role_arn: &'a str,
    pub assumed_role_id: &'a str,
}

impl AssumeRoleOutput<'_> {
    pub fn to_xml(&self) -> String {
        let element = |name: &str, content: &str| format!("<{name}>{content}</{name}>");
        let text = |name: &str, text: &str| element(name, &escape_xml(text));
        let credentials = [
            text("AccessKeyId", self.access_key_id),
            text("SecretAccessKey", self.secret_access_key),
            text("SessionToken", self.session_token),
            text("Expiration", self.expiration),
        ];
        let user = [
            text("Arn", self.assumed_role_arn),
            text("AssumedRoleId", self.assumed_role_id),
        ];
        let result = [
            element("Credentials", &credentials.concat()),
            element("AssumedRoleUser", &user.concat()),
            text("SubjectFromWebIdentityToken", self.subject),
            text("Audience", self.audience),
        ];
        element("AssumeRoleWithWebIdentityResult", &result.concat())
    }
}
