//! Reads a file of limited size as text.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// A system's bundle of certificate authorities has about 250 KiB.
const PEM_BYTES_MAX: u64 = 4 << 20;
const PEM_BEGINNING: &str = "-----BEGIN ";

/// Reads UTF-8, or UTF-16 with a byte order mark. The error does not name the file.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(bytes_max + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let reason = format!("the file is larger than {} MiB", bytes_max >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(&bytes);
    // Zeros are what UTF-16 without a mark and UTF-32 look like.
    let is_wrong = |line: &str| {
        line.contains('\0') || (has_errors && line.contains(char::REPLACEMENT_CHARACTER))
    };
    match text.lines().position(is_wrong) {
        Some(line) => Err(invalid(
            line,
            &format!("is not text in {}: save the file as UTF-8", encoding.name()),
        )),
        None => Ok(text.into_owned()),
    }
}

/// Rejects a file of which a PEM parser would leave out a section.
pub fn read_pem(path: &Path) -> io::Result<String> {
    let text = read_text(path, PEM_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => io::Error::new(
            error.kind(),
            format!("{error}. If it is DER or PKCS #12, convert it with `openssl x509`, `openssl pkey` or `openssl pkcs12`"),
        ),
        _ => error,
    })?;
    // `cat` joins two sections in one line if the first file has no last line feed.
    match text
        .lines()
        .position(|line| line.rfind(PEM_BEGINNING) > Some(0))
    {
        Some(line) => Err(invalid(
            line,
            "has other characters before `-----BEGIN`, such as spaces or a byte order mark: start the line with it",
        )),
        None => Ok(text),
    }
}

fn invalid(lines_before: usize, reason: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("line {} {reason}", lines_before + 1),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name: Müller 🌊\r\nshards: 4";

    fn saved(
        bytes: impl AsRef<[u8]>,
        read: impl Fn(&Path) -> io::Result<String>,
    ) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, bytes).expect("written");
        read(file.path()).map_err(|error| error.to_string())
    }

    fn text_of(bytes: impl AsRef<[u8]>) -> Result<String, String> {
        saved(bytes, |path| read_text(path, 1 << 20))
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let encodings: [Vec<u8>; 4] = [
            TEXT.into(),
            marked.as_str().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ];
        for bytes in encodings {
            assert_eq!(text_of(bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn the_error_for_another_encoding_names_the_line() {
        for (bytes, reason) in [
            (
                &b"a: 1\nname: M\xfcller\n"[..],
                "line 2 is not text in UTF-8",
            ),
            (b"a\0:\0", "line 1 is not text in UTF-8"),
            (b"\xff\xfea\0b", "line 1 is not text in UTF-16LE"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 is not text in UTF-16LE"),
        ] {
            assert_eq!(
                text_of(bytes),
                Err(format!("{reason}: save the file as UTF-8"))
            );
        }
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
    fn a_pem_section_that_a_parser_would_skip_is_an_error() {
        let section = "-----BEGIN A-----\r\nYQ==\r\n-----END A-----";
        assert!(saved(format!("\u{feff}{section}\r\n{section}"), read_pem).is_ok());
        for (between, line) in [("", 3), ("\n  ", 4), ("\n\u{feff}", 4)] {
            let error = saved([section, between, section].concat(), read_pem).expect_err(between);
            assert!(
                error.starts_with(&format!("line {line} has other characters")),
                "{error}"
            );
        }
        assert!(
            saved(b"\x30\x82\x01\x0a", read_pem)
                .expect_err("DER")
                .contains("DER")
        );
    }
}
