//! Tests the outer format that some clients check, and the properties of sealing.

use base64_simd::STANDARD;
use proptest::prelude::*;

use super::*;

const NONCE: [u8; 12] = [7; 12];

fn key() -> TokenKey {
    TokenKey::new(&[42; TokenKey::LEN])
}

fn bytes_of(token: &str) -> Vec<u8> {
    STANDARD.decode_to_vec(token).expect("a token is base64")
}

#[test]
fn existing_tokens_stay_valid() {
    let golden = "AAAAAAAAAAEEFKa0TbF+Nf0lL9tFw4r8l35Nz7lIQk+xyo+H8gXc9RM5cecpUeQETyBuAWAIfuYNHm04W0gGvfaZuDGD/Lxr";
    assert_eq!(
        key()
            .seal(TokenKind::ShardIterator, b"shardId-000000000000", NONCE)
            .as_deref(),
        Ok(golden)
    );
    assert_eq!(
        key().open(TokenKind::ShardIterator, golden).as_deref(),
        Ok(&b"shardId-000000000000"[..])
    );
}

#[test]
fn a_token_is_invalid_as_another_kind() {
    let token = key()
        .seal(TokenKind::ListShards, b"content", NONCE)
        .expect("short");
    assert_eq!(
        key().open(TokenKind::ListStreams, &token),
        Err(TokenError::Forged)
    );
}

#[test]
fn a_token_of_another_key_is_invalid() {
    let token = TokenKey::new(&[43; 32])
        .seal(TokenKind::ListShards, b"content", NONCE)
        .expect("short");
    assert_eq!(
        key().open(TokenKind::ListShards, &token),
        Err(TokenError::Forged)
    );
}

#[test]
fn a_repeated_nonce_gives_different_final_nonces_for_different_content() {
    let seal = |content| {
        bytes_of(
            &key()
                .seal(TokenKind::ListShards, content, NONCE)
                .expect("short"),
        )
    };
    assert_ne!(seal(b"one")[8..20], seal(b"two")[8..20]);
}

#[test]
fn a_shard_iterator_holds_up_to_339_bytes() {
    let longest = key()
        .seal(TokenKind::ShardIterator, &[1; 339], NONCE)
        .expect("fits");
    assert!(longest.len() <= 512);
    assert_eq!(
        key().seal(TokenKind::ShardIterator, &[1; 340], NONCE),
        Err(TokenError::TooLong)
    );
    assert_eq!(
        key().open(TokenKind::ShardIterator, &"A".repeat(513)),
        Err(TokenError::TooLong)
    );
}

#[test]
fn invalid_text_is_malformed() {
    let mut other_format = bytes_of(
        &key()
            .seal(TokenKind::ListShards, b"content", NONCE)
            .expect("short"),
    );
    other_format[7] = 2;
    let other_format = STANDARD.encode_to_string(&other_format);
    for text in [
        "",
        "A",
        "====",
        "AAAAAAAAAAE=",
        "not base64!",
        "\"AAAA\"",
        other_format.as_str(),
    ] {
        assert_eq!(
            key().open(TokenKind::ListShards, text),
            Err(TokenError::Malformed),
            "{text}"
        );
    }
}

#[test]
fn debug_output_shows_no_secret() {
    assert_eq!(format!("{:?}", key()), "TokenKey { .. }");
}

proptest! {
    #[test]
    fn sealed_tokens_open_and_have_the_format_of_aws(
        content in prop::collection::vec(any::<u8>(), 0..=339),
        nonce in any::<[u8; 12]>(),
    ) {
        let token = key().seal(TokenKind::ShardIterator, &content, nonce).expect("fits");
        let bytes = bytes_of(&token);
        prop_assert_eq!(&bytes[..8], &[0, 0, 0, 0, 0, 0, 0, 1]);
        prop_assert_eq!(bytes.len() % 16, 152 % 16);
        prop_assert_eq!(key().open(TokenKind::ShardIterator, &token), Ok(content));
    }

    #[test]
    fn a_flipped_bit_never_opens(bit in 0_usize..1000) {
        let mut bytes = bytes_of(&key().seal(TokenKind::ListShards, b"content", NONCE).expect("short"));
        let bit = bit % (bytes.len() * 8);
        bytes[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(key().open(TokenKind::ListShards, &STANDARD.encode_to_string(&bytes)).is_err());
    }

    #[test]
    fn random_input_never_opens(text in ".{0,200}", bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        prop_assert!(key().open(TokenKind::ListShards, &text).is_err());
        let framed = [&[0, 0, 0, 0, 0, 0, 0, 1][..], &bytes].concat();
        prop_assert!(key().open(TokenKind::ListShards, &STANDARD.encode_to_string(&framed)).is_err());
    }
}
