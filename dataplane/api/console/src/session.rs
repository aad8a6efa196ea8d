//! Who uses the console.
//!
//! A session is a cookie that only gateways can read: it contains the Kubernetes token, or the access key ID with a proof of its
//! secret. So it is valid at each gateway, and ends with the token, the key or the secret. The permissions and the sign-outs are
//! looked up for each request.
//!
//! While the lease tables are down, so are the sign-outs, and the console is needed most. Users then sign in again, for a short
//! session that only their gateway knows.

use std::sync::Arc;
use std::time::Duration;

use anabranch_access::Caller;
use anabranch_gateway::{AuditedCall, SessionId};
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::sigv4::SecretKey;
use anabranch_wire::{ApiError, ErrorKind};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use crate::api::refused;

const COOKIE: &str = "anabranch-session";
/// The operations in the audit log.
const SIGN_IN: &str = "console:SignIn";
const SIGN_OUT: &str = "console:SignOut";
const UNKNOWN_USER: &str = "unknown";
const SESSION_TIME: Duration = Duration::from_hours(12);
/// The same for a session that begins while the sign-outs cannot be read.
const OUTAGE_SESSION_TIME: Duration = Duration::from_mins(15);
/// If the sign-outs take longer, the pods are asked whether waiting is of any use.
const OUTAGE_CHECK_DELAY: Duration = Duration::from_millis(300);

/// Proves who the user is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Identity {
    AccessKey { id: String, proof: String },
    Token(String),
}

/// The content of the cookie.
#[derive(Serialize, Deserialize)]
struct Session {
    identity: Identity,
    id: SessionId,
    /// The ARN of the user at the sign-in. A sign-out is stored under it, also if the token cannot be reviewed by then.
    user: String,
    #[serde(default)]
    began_in_outage: bool,
}

/// Shows that the holder of a session knew the secret, without storing the secret in the cookie.
fn proof(secret: &SecretKey, session: SessionId) -> String {
    secret.proof(&format!("console session {}", session.nonce))
}

/// A session whose credentials are not checked yet.
struct NewSession {
    identity: Identity,
    id: SessionId,
    began_in_outage: bool,
}

/// A session whose credentials are valid.
struct Admitted {
    caller: Caller,
    /// The value of its cookie.
    sealed: String,
}

/// The body of a sign-in.
#[derive(Deserialize)]
#[serde(untagged)]
enum SignIn {
    #[serde(rename_all = "PascalCase")]
    AccessKey {
        access_key_id: String,
        secret_access_key: String,
    },
    #[serde(rename_all = "PascalCase")]
    Token { token: String },
}

impl crate::State {
    /// The user of a request. `None` without a valid session. An error means that this cannot be decided at the moment.
    pub(crate) async fn caller(&self, headers: &HeaderMap) -> Result<Option<Caller>, ApiError> {
        let gateway = &self.console.gateway;
        if let Some(caller) = gateway.authenticator.anonymous_caller() {
            return Ok(Some(caller.clone()));
        }
        let session = self.session(headers);
        let Some(session) = session.filter(|session| gateway.services.now() <= session.id.expires)
        else {
            return Ok(None);
        };
        let Ok(caller) = self.user_of(&session.identity, session.id).await else {
            return Ok(None);
        };
        if session.began_in_outage {
            return Ok(self.outage_sessions.contains(session.id).then_some(caller));
        }
        let services = &gateway.services;
        let outage = async {
            sleep(OUTAGE_CHECK_DELAY).await;
            services.are_tables_down().await
        };
        let stored = tokio::select! {
            stored = services.is_signed_out(&session.user, session.id) => Some(stored),
            true = outage => None,
        };
        let is_ended = match stored {
            Some(Ok(is_ended)) => is_ended,
            Some(Err(error)) if !services.are_tables_down().await => return Err(error),
            Some(Err(_)) | None => true,
        };
        Ok((!is_ended).then_some(caller))
    }

    async fn end(&self, session: &Session) -> Result<(), ApiError> {
        if !session.began_in_outage {
            let services = &self.console.gateway.services;
            return services.sign_out(&session.user, session.id).await;
        }
        if self.outage_sessions.end(session.id) {
            return Ok(());
        }
        let message = "This session has ended, or only the gateway at which it began can end it.";
        Err(ApiError::new(ErrorKind::ServiceUnavailable, message))
    }

    /// The content of the cookie.
    fn session(&self, headers: &HeaderMap) -> Option<Session> {
        let mut cookies = headers
            .get_all(header::COOKIE)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|text| text.split("; "));
        let sealed = cookies.find_map(|cookie| cookie.strip_prefix(COOKIE)?.strip_prefix('='))?;
        let key = &self.console.gateway.services.token_key;
        serde_json::from_slice(&key.open(TokenKind::ConsoleSession, sealed).ok()?).ok()
    }

    /// The user whose secret or token the session has. The error says why there is none.
    async fn user_of(&self, identity: &Identity, session: SessionId) -> Result<Caller, String> {
        match identity {
            Identity::AccessKey { id, proof: given } => {
                let key = self.console.gateway.authenticator.access_key(id);
                // `is` compares in constant time.
                key.filter(|key| SecretKey::new(given).is(&proof(&key.secret, session)))
                    .map(|key| key.caller)
                    .ok_or_else(|| "The access key or its secret is wrong.".to_owned())
            }
            Identity::Token(token) => self.review(token).await,
        }
    }

    /// Begins a session for the credentials of `request`.
    async fn new_session(&self, request: SignIn) -> NewSession {
        let services = &self.console.gateway.services;
        let began_in_outage = services.are_tables_down().await;
        let mut nonce = [0; 8];
        services.entropy.fill(&mut nonce);
        let id = SessionId {
            expires: services.now().plus(session_time(began_in_outage)),
            nonce: u64::from_be_bytes(nonce),
        };
        let identity = match request {
            SignIn::AccessKey {
                access_key_id,
                secret_access_key,
            } => Identity::AccessKey {
                id: access_key_id,
                proof: proof(&SecretKey::new(&secret_access_key), id),
            },
            SignIn::Token { token } => Identity::Token(token),
        };
        NewSession {
            identity,
            id,
            began_in_outage,
        }
    }

    /// Checks the credentials of a new session, and seals its cookie.
    async fn admit(&self, new: &NewSession) -> Result<Admitted, ApiError> {
        let caller = self
            .user_of(&new.identity, new.id)
            .await
            .map_err(|reason| denied(&reason))?;
        let session = Session {
            identity: new.identity.clone(),
            id: new.id,
            user: caller.user_arn().to_string(),
            began_in_outage: new.began_in_outage,
        };
        let services = &self.console.gateway.services;
        let content = serde_json::to_vec(&session).unwrap_or_default();
        let sealed = services.token_key.seal(
            TokenKind::ConsoleSession,
            &content,
            services.entropy.nonce(),
        );
        Ok(Admitted {
            caller,
            sealed: sealed.map_err(|_| denied("The token is too long for a cookie."))?,
        })
    }

    async fn review(&self, token: &str) -> Result<Caller, String> {
        let reviewer = self
            .console
            .tokens
            .as_ref()
            .ok_or("This server accepts no Kubernetes tokens.")?;
        self.reviews.user_of(token, reviewer.as_ref()).await
    }

    fn describe(&self, caller: Option<&Caller>) -> Response {
        let gateway = &self.console.gateway;
        let account = Arc::clone(&gateway.services.snapshot().account);
        let status = if caller.is_some() {
            StatusCode::OK
        } else {
            StatusCode::UNAUTHORIZED
        };
        // Whether the user has the permission for any stream. The name is known only when a form is sent.
        let may = |action: &str| {
            caller.is_some_and(|caller| {
                caller.is_unlimited_in(account.id) || caller.actions().any(|it| it.matches(action))
            })
        };
        let session = json!({
            "MayCreateStreams": may("kinesis:CreateStream"),
            "MayUpdatePipes": may("anabranch:UpdatePipe"),
            "User": caller.map(|caller| caller.user_arn().as_str()),
            "IsAnonymous": gateway.authenticator.anonymous_caller().is_some(),
            "IsLimited": caller.is_none_or(|caller| !caller.is_unlimited_in(account.id)),
            "ApiPort": self.console.api_port,
            "IsReadOnly": self.console.is_read_only,
            "AcceptsTokens": self.console.tokens.is_some(),
            "Version": env!("CARGO_PKG_VERSION"),
            "AccountId": account.id.as_str(),
            "Region": account.region.as_str(),
        });
        let headers = [(header::CONTENT_TYPE, "application/json")];
        (status, headers, session.to_string()).into_response()
    }
}

pub(crate) async fn show(State(state): State<Arc<crate::State>>, headers: HeaderMap) -> Response {
    match state.caller(&headers).await {
        Ok(caller) => state.describe(caller.as_ref()),
        Err(error) => refused(&error),
    }
}

pub(crate) async fn sign_in(
    State(state): State<Arc<crate::State>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Ok(request) = serde_json::from_slice(&body) else {
        let denial = denied("Send an access key, or a token.");
        AuditedCall::begin(UNKNOWN_USER, SIGN_IN, b"").end(Some(&denial));
        return refused(&denial);
    };
    let new = state.new_session(request).await;
    let admitted = state.admit(&new).await;

    let (user, credentials) = match &new.identity {
        Identity::AccessKey { id, .. } => {
            match state.console.gateway.authenticator.access_key(id) {
                Some(key) => (Some(key.caller), format!("access key {id}")),
                // It may be a secret in the wrong field.
                None => (None, "unknown access key".to_owned()),
            }
        }
        Identity::Token(_) => (
            admitted
                .as_ref()
                .ok()
                .map(|admitted| admitted.caller.clone()),
            "Kubernetes token".to_owned(),
        ),
    };
    let user = user
        .as_ref()
        .map_or(UNKNOWN_USER, |user| user.user_arn().as_str());
    AuditedCall::begin(user, SIGN_IN, credentials.as_bytes()).end(admitted.as_ref().err());
    match admitted {
        Ok(Admitted { caller, sealed }) => {
            if new.began_in_outage {
                state.outage_sessions.begin(new.id);
            }
            let time = session_time(new.began_in_outage);
            let cookie = [(header::SET_COOKIE, cookie(&headers, &sealed, time))];
            (cookie, state.describe(Some(&caller))).into_response()
        }
        Err(error) => refused(&error),
    }
}

/// If the sign-out cannot be stored, the browser keeps the cookie, so that the user can try again.
pub(crate) async fn sign_out(
    State(state): State<Arc<crate::State>>,
    headers: HeaderMap,
) -> Response {
    if let Some(session) = state.session(&headers) {
        let audited = AuditedCall::begin(&session.user, SIGN_OUT, b"");
        let ended = state.end(&session).await;
        audited.end(ended.as_ref().err());
        if let Err(error) = ended {
            return refused(&error);
        }
    }
    let cookie = cookie(&headers, "", Duration::ZERO);
    ([(header::SET_COOKIE, cookie)], StatusCode::NO_CONTENT).into_response()
}

const fn session_time(began_in_outage: bool) -> Duration {
    if began_in_outage {
        OUTAGE_SESSION_TIME
    } else {
        SESSION_TIME
    }
}

fn cookie(request: &HeaderMap, value: &str, age: Duration) -> String {
    let age = age.as_secs();
    let origin = request.get(header::ORIGIN);
    let has_tls = origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
    let secure = if has_tls { "; Secure" } else { "" };
    format!("{COOKIE}={value}; Path=/console; Max-Age={age}; HttpOnly; SameSite=Strict{secure}")
}

fn denied(message: &str) -> ApiError {
    ApiError::new(ErrorKind::AccessDeniedException, message)
}
