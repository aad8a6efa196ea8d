//! Holds and rotates the encryption keys for shard iterators, page tokens, receipt handles, console sessions and temporary
//! credentials.
//!
//! A change of a mounted Secret reaches each gateway at a different time. So a new key decrypts tokens at once, but encrypts them
//! only after a delay in which the other gateways receive it too.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_wire::opaque_token::{TokenError, TokenKey, TokenKind};
use anabranch_wire::sts::AssumeRoleInput;
use arc_swap::ArcSwap;
use tracing::info;

/// Each key costs a decryption of an invalid token.
const KEYS_MAX: usize = 8;

pub type TokenSecret = [u8; TokenKey::LEN];

/// The token keys in use, at least one. The first key encrypts new tokens, and every key can decrypt.
pub struct TokenKeys(ArcSwap<Vec<TokenKey>>);

impl From<TokenKey> for TokenKeys {
    fn from(key: TokenKey) -> Self {
        Self(ArcSwap::from_pointee(vec![key]))
    }
}

impl TokenKeys {
    pub fn seal(
        &self,
        kind: TokenKind,
        content: &[u8],
        nonce: [u8; 12],
    ) -> Result<String, TokenError> {
        self.0.load()[0].seal(kind, content, nonce)
    }

    pub fn open(&self, kind: TokenKind, text: &str) -> Result<Vec<u8>, TokenError> {
        let keys = self.0.load();
        let mut results = keys.iter().map(|key| key.open(kind, text));
        let decided = results.find(|result| !matches!(result, Err(TokenError::Forged)));
        decided.unwrap_or(Err(TokenError::Forged))
    }
}

/// The keys that are configured.
#[derive(Clone, Copy)]
pub struct TokenSecrets {
    pub current: TokenSecret,
    /// For gateways that start during a rotation. The others remember it.
    pub previous: Option<TokenSecret>,
}

/// Keeps [`TokenKeys`] up to date.
pub struct TokenKeyRotation {
    keys: Arc<TokenKeys>,
    delay: Duration,
    /// In the order of `keys`.
    known: Vec<Known>,
}

/// A key that is configured, or was so recently.
struct Known {
    secret: TokenSecret,
    since: Instant,
    last_configured: Instant,
}

impl TokenKeyRotation {
    /// Starts with the previous key, because the other gateways may not have the current one yet.
    pub fn new(secrets: TokenSecrets, delay: Duration, now: Instant) -> Self {
        let first = secrets.previous.unwrap_or(secrets.current);
        let mut rotation = Self {
            keys: Arc::new(TokenKey::new(&first).into()),
            delay,
            known: Vec::new(),
        };
        rotation.update(secrets, now);
        rotation
    }

    pub fn keys(&self) -> Arc<TokenKeys> {
        Arc::clone(&self.keys)
    }

    /// Call it every few seconds, also if nothing has changed.
    pub fn update(&mut self, secrets: TokenSecrets, now: Instant) {
        let before = self.secrets();
        for secret in secrets.previous.into_iter().chain([secrets.current]) {
            match self.known.iter_mut().find(|it| it.secret == secret) {
                Some(known) => known.last_configured = now,
                None => self.known.push(Known {
                    secret,
                    since: now,
                    last_configured: now,
                }),
            }
        }
        let is_due = |key: &Known| key.secret == secrets.current && now - key.since >= self.delay;
        if let Some(place) = self.known.iter().position(is_due) {
            self.known.swap(0, place);
        }
        // Another gateway gets the change up to one delay later, and seals with the old key for one more.
        let kept_for = self
            .delay
            .saturating_mul(2)
            .saturating_add(AssumeRoleInput::DURATION_MAX);
        let sealing = self.known[0].secret;
        self.known
            .retain(|key| key.secret == sealing || now - key.last_configured <= kept_for);
        self.known[1..].sort_by_key(|it| std::cmp::Reverse(it.last_configured));
        self.known.truncate(KEYS_MAX);
        let after = self.secrets();
        if after != before {
            self.keys
                .0
                .store(Arc::new(after.iter().map(TokenKey::new).collect()));
            let is_current = sealing == secrets.current;
            info!(known = after.len(), is_current, "token keys in use");
        }
    }

    fn secrets(&self) -> Vec<TokenSecret> {
        self.known.iter().map(|it| it.secret).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_mins(3);

    fn secrets(current: u8, previous: Option<u8>) -> TokenSecrets {
        TokenSecrets {
            current: [current; TokenKey::LEN],
            previous: previous.map(|it| [it; TokenKey::LEN]),
        }
    }

    fn seal(gateway: &TokenKeyRotation) -> String {
        let sealed = gateway
            .keys
            .seal(TokenKind::ShardIterator, b"here", [0; 12]);
        sealed.expect("short")
    }

    fn opens(gateway: &TokenKeyRotation, token: &str) -> bool {
        gateway.keys.open(TokenKind::ShardIterator, token).is_ok()
    }

    #[test]
    fn gateways_open_each_others_tokens_whenever_the_new_key_reaches_them() {
        let start = Instant::now();
        let at = |minute| start + Duration::from_mins(minute);
        let old = secrets(1, None);
        let new = secrets(2, Some(1));
        // The third gateway starts with the new key.
        let mut gateways = [old, old, new].map(|it| TokenKeyRotation::new(it, DELAY, at(0)));
        let mut tokens = Vec::new();
        for minute in 0..10 {
            for (gateway, arrival) in gateways.iter_mut().zip([0, 2, 0]) {
                gateway.update(if minute < arrival { old } else { new }, at(minute));
            }
            tokens.extend(gateways.iter().map(seal));
            for gateway in &gateways {
                assert!(tokens.iter().all(|it| opens(gateway, it)), "{minute}");
            }
        }
        let only_new = TokenKeyRotation::new(secrets(2, None), DELAY, at(10));
        assert!(gateways.iter().all(|it| opens(&only_new, &seal(it))));
    }

    #[test]
    fn a_removed_key_opens_tokens_until_they_have_expired() {
        let start = Instant::now();
        let mut gateway = TokenKeyRotation::new(secrets(1, None), DELAY, start);
        let token = seal(&gateway);
        for (minute, expected) in [(1, true), (66, true), (67, false)] {
            gateway.update(secrets(2, None), start + Duration::from_mins(minute));
            assert_eq!(opens(&gateway, &token), expected, "{minute}");
        }
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        let start = Instant::now();
        let mut gateway = TokenKeyRotation::new(secrets(0, None), DELAY, start);
        for number in 1..100 {
            gateway.update(
                secrets(number, None),
                start + Duration::from_secs(number.into()),
            );
        }
        assert_eq!(gateway.known.len(), KEYS_MAX);
        assert_eq!(gateway.known[1].secret, secrets(99, None).current);
    }
}
