//! Reads a file of limited size as text, in any encoding of Unicode.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// A system's bundle of certificate authorities has about 250 KiB.
const PEM_BYTES_MAX: u64 = 4 << 20;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads UTF-8, UTF-16 or UTF-32, with or without a byte order mark. The error does not name the file.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    decode(&read(path, bytes_max)?)
}

/// Reads a PEM file, and puts each of its lines where a PEM parser expects it.
pub fn read_pem(path: &Path) -> io::Result<String> {
    pem(&read(path, PEM_BYTES_MAX)?)
}

fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let reason = format!("the file is larger than {} MiB", bytes_max >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

fn pem(bytes: &[u8]) -> io::Result<String> {
    // An ASN.1 sequence with a length of more than 127 bytes.
    if let [0x30, 0x81..=0x83, ..] = bytes {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the file is DER or PKCS #12, not PEM: convert it with `openssl x509`, `openssl pkey` or `openssl pkcs12`",
        ));
    }
    // The text between the sections may have any encoding.
    let decoded = decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    // `cat` joins two sections in one line if the first file has no last line feed. The parser would drop the second one.
    let text = decoded
        .replace(BYTE_ORDER_MARK, "")
        .replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = text
        .split(['\r', '\n'])
        .map(str::trim)
        .filter(|line| !line.is_empty());
    Ok(lines.flat_map(|line| [line, "\n"]).collect())
}

/// Detects the encoding as YAML 1.2 does in section 5.2: by the byte order mark, or by the zeros of a first ASCII character.
fn decode(bytes: &[u8]) -> io::Result<String> {
    let (encoding, decoded) = match bytes {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => ("UTF-32", utf32(bytes, u32::from_be_bytes)),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => ("UTF-32", utf32(bytes, u32::from_le_bytes)),
        [0xfe, 0xff, ..] | [0, _, ..] => ("UTF-16", utf16(bytes, u16::from_be_bytes)),
        [0xff, 0xfe, ..] | [_, 0, ..] => ("UTF-16", utf16(bytes, u16::from_le_bytes)),
        _ => ("UTF-8", utf8(bytes)),
    };
    let text = decoded.map_err(|valid| {
        let line = valid.matches('\n').count() + 1;
        let reason = format!("line {line} is not valid {encoding}: save the file as UTF-8");
        io::Error::new(io::ErrorKind::InvalidData, reason)
    })?;
    // Joined files have a mark at the start of each part.
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// The text, or its valid beginning.
type Decoded = Result<String, String>;

fn utf8(bytes: &[u8]) -> Decoded {
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => Err(String::from_utf8_lossy(&bytes[..error.valid_up_to()]).into_owned()),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Decoded {
    let (units, rest) = bytes.as_chunks();
    let characters = char::decode_utf16(units.iter().copied().map(unit));
    collect(characters.map(Result::ok), rest)
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Decoded {
    let (units, rest) = bytes.as_chunks();
    collect(units.iter().copied().map(unit).map(char::from_u32), rest)
}

fn collect(characters: impl Iterator<Item = Option<char>>, rest: &[u8]) -> Decoded {
    let mut text = String::new();
    for character in characters {
        match character {
            Some(character) => text.push(character),
            None => return Err(text),
        }
    }
    if rest.is_empty() { Ok(text) } else { Err(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Müller 🌊\r\nshards: 4";

    #[test]
    fn every_encoding_of_unicode_gives_the_same_text() {
        for text in [TEXT.to_owned(), format!("\u{feff}{TEXT}")] {
            let wide = || text.chars().map(u32::from);
            let encodings: [Vec<u8>; 5] = [
                text.bytes().collect(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                wide().flat_map(u32::to_le_bytes).collect(),
                wide().flat_map(u32::to_be_bytes).collect(),
            ];
            for bytes in encodings {
                assert_eq!(decode(&bytes).expect("Unicode"), TEXT);
            }
        }
    }

    #[test]
    fn joined_files_lose_all_their_marks() {
        let joined = decode("\u{feff}a: 1\n\u{feff}---\nb: 2\n".as_bytes());
        assert_eq!(joined.expect("UTF-8"), "a: 1\n---\nb: 2\n");
    }

    #[test]
    fn the_error_for_another_encoding_names_the_line() {
        let error = decode(b"a: 1\nname: M\xfcller\n").expect_err("Windows-1252");
        let expected = "line 2 is not valid UTF-8: save the file as UTF-8";
        assert_eq!(error.to_string(), expected);
        let error = decode(b"\xff\xfea\0b").expect_err("half a character");
        assert!(error.to_string().starts_with("line 1 is not valid UTF-16"));
    }

    #[test]
    fn a_file_above_the_limit_is_rejected_and_not_cut_off() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "a".repeat(2 << 20)).expect("written");
        assert_eq!(
            read_text(file.path(), 2 << 20).expect("fits").len(),
            2 << 20
        );
        let error = read_text(file.path(), 1 << 20).expect_err("too large");
        assert_eq!(error.to_string(), "the file is larger than 1 MiB");
    }

    #[test]
    fn pem_sections_may_be_indented_or_joined_in_one_line() {
        let saved = b"\xef\xbb\xbf  -----BEGIN A----- \r\n  YQ==\r\n  -----END A----------BEGIN B-----\rYg==\r-----END B-----";
        let expected =
            "-----BEGIN A-----\nYQ==\n-----END A-----\n-----BEGIN B-----\nYg==\n-----END B-----\n";
        assert_eq!(pem(saved).expect("PEM"), expected);
        let commented = pem(&[b"M\xfcller\n", expected.as_bytes()].concat());
        assert!(commented.expect("PEM").ends_with(expected));
        let error = pem(b"\x30\x82\x01\x0a").expect_err("DER");
        assert!(error.to_string().contains("DER"));
    }
}
