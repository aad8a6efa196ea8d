//! The secret half of an access key. Cheap to clone; `Debug` does not print it.

use std::fmt;
use std::sync::Arc;

use ring::hmac;

#[derive(Clone)]
pub struct SecretKey(Arc<str>);

impl SecretKey {
    pub fn new(text: &str) -> Self {
        Self(Arc::from(text))
    }

    /// Whether this is the secret `text`. Takes equally long for each wrong text.
    pub fn is(&self, text: &str) -> bool {
        let key = |secret: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, secret);
        let tag = hmac::sign(&key(self.as_bytes()), &[]);
        hmac::verify(&key(text.as_bytes()), &[], tag.as_ref()).is_ok()
    }

    /// A text that only someone with this secret can make for `message`, and that does not reveal the secret.
    pub fn proof(&self, message: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.as_bytes());
        hex::encode(hmac::sign(&key, message.as_bytes()))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Not in constant time: only for secrets that no client has chosen.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretKey(..)")
    }
}
