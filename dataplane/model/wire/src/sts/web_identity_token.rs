//! Verifies a JSON Web Token (RFC 7519) with the public keys of its issuer (RFC 7517).
//!
//! **Invariant:** no claim is read before the signature is verified, and the key decides which algorithm is accepted.

use base64_simd::URL_SAFE_NO_PAD;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, EcdsaVerificationAlgorithm,
    RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// How far the clock of the issuer may be ahead. A new token is used within a second.
const CLOCK_SKEW_SECS: u64 = 60;

/// The public keys of an issuer.
#[derive(Debug)]
pub struct KeySet(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    algorithm: &'static str,
    material: Material,
}

#[derive(Debug)]
enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// With the uncompressed point.
    Curve(&'static EcdsaVerificationAlgorithm, Vec<u8>),
}

/// The text is not a usable JSON Web Key Set.
#[derive(Debug, thiserror::Error)]
pub enum InvalidKeySet {
    #[error("not a JSON Web Key Set: {0}")]
    Form(#[from] serde_json::Error),
    #[error("the key set has no key for RS256, ES256 or ES384")]
    NoKey,
}

/// Why a token is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    #[error("The web identity token is not a JSON Web Token with the claims sub, aud and exp.")]
    Form,
    #[error("The web identity token is not signed by a key of the cluster.")]
    Signature,
    #[error("Incorrect token audience: it must be {0}.")]
    Audience(String),
    #[error("The web identity token is not valid yet.")]
    Early,
    #[error("The web identity token has expired.")]
    Expired,
}

#[derive(Deserialize)]
struct KeySetDocument {
    keys: Vec<KeyDocument>,
}

#[derive(Deserialize)]
struct KeyDocument {
    kty: String,
    kid: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
}

#[derive(Deserialize)]
struct Claims {
    sub: String,
    aud: Audience,
    exp: u64,
    #[serde(default)]
    nbf: u64,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Several(Vec<String>),
}

impl KeySet {
    /// Skips keys of other kinds.
    pub fn parse(json: &str) -> Result<Self, InvalidKeySet> {
        let document: KeySetDocument = serde_json::from_str(json)?;
        let keys: Vec<Key> = document.keys.into_iter().filter_map(Key::of).collect();
        if keys.is_empty() {
            return Err(InvalidKeySet::NoKey);
        }
        Ok(Self(keys))
    }

    /// Returns the subject of a token that is signed with one of the keys, for `audience`, and valid now.
    pub fn verify(
        &self,
        token: &str,
        audience: &str,
        now_secs: u64,
    ) -> Result<String, InvalidToken> {
        let (signed, signature) = token.rsplit_once('.').ok_or(InvalidToken::Form)?;
        let (header, claims) = signed.split_once('.').ok_or(InvalidToken::Form)?;
        let header: Header = json(header)?;
        let signature = bytes(signature).ok_or(InvalidToken::Form)?;
        let mut named = self.0.iter().filter(|key| {
            key.algorithm == header.alg && (header.kid.is_none() || key.id == header.kid)
        });
        if !named.any(|key| key.has_signed(signed.as_bytes(), &signature)) {
            return Err(InvalidToken::Signature);
        }
        let claims: Claims = json(claims)?;
        let is_for_us = match &claims.aud {
            Audience::One(one) => one == audience,
            Audience::Several(all) => all.iter().any(|it| it == audience),
        };
        if !is_for_us {
            Err(InvalidToken::Audience(audience.to_owned()))
        } else if claims.exp <= now_secs {
            Err(InvalidToken::Expired)
        } else if claims.nbf > now_secs.saturating_add(CLOCK_SKEW_SECS) {
            Err(InvalidToken::Early)
        } else {
            Ok(claims.sub)
        }
    }
}

impl Key {
    fn of(document: KeyDocument) -> Option<Self> {
        let number = |text: &Option<String>| bytes(text.as_deref()?);
        let curve = |algorithm| {
            let point = [vec![4], number(&document.x)?, number(&document.y)?].concat();
            Some(Material::Curve(algorithm, point))
        };
        let (algorithm, material) = match (document.kty.as_str(), document.crv.as_deref()) {
            ("RSA", _) => {
                let n = number(&document.n)?;
                let e = number(&document.e)?;
                ("RS256", Material::Rsa(RsaPublicKeyComponents { n, e }))
            }
            ("EC", Some("P-256")) => ("ES256", curve(&ECDSA_P256_SHA256_FIXED)?),
            ("EC", Some("P-384")) => ("ES384", curve(&ECDSA_P384_SHA384_FIXED)?),
            _ => return None,
        };
        Some(Self {
            id: document.kid,
            algorithm,
            material,
        })
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let verified = match &self.material {
            Material::Rsa(key) => key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature),
            Material::Curve(algorithm, point) => {
                UnparsedPublicKey::new(*algorithm, point).verify(message, signature)
            }
        };
        verified.is_ok()
    }
}

fn bytes(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode_to_vec(text).ok()
}

fn json<T: DeserializeOwned>(part: &str) -> Result<T, InvalidToken> {
    let document = bytes(part).ok_or(InvalidToken::Form)?;
    serde_json::from_slice(&document).map_err(|_| InvalidToken::Form)
}
