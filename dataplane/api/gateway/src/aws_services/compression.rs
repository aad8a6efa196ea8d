//! Decompresses request bodies. SDKs compress large `PutMetricData` requests.

use std::io::Read as _;

use anabranch_wire::cloudwatch::REQUEST_BYTES_MAX;
use anabranch_wire::{ApiError, ErrorKind};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;

/// The size limit of a decompressed body.
const BYTES_MAX: u64 = REQUEST_BYTES_MAX as u64;

pub(crate) fn decompress(content_encoding: Option<&str>, body: &Bytes) -> Result<Bytes, ApiError> {
    if !content_encoding.is_some_and(|encoding| encoding.eq_ignore_ascii_case("gzip")) {
        return Ok(body.clone());
    }
    let refused = |text: &str| ApiError::new(ErrorKind::SerializationException, text);
    let mut decompressed = Vec::new();
    let mut reader = MultiGzDecoder::new(&body[..]).take(BYTES_MAX + 1);
    reader
        .read_to_end(&mut decompressed)
        .map_err(|_| refused("The body is not in gzip format."))?;
    if decompressed.len() as u64 > BYTES_MAX {
        return Err(refused("The decompressed body is larger than 2 MiB."));
    }
    Ok(decompressed.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn compressed(bytes: &[u8]) -> Bytes {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).expect("memory");
        encoder.finish().expect("memory").into()
    }

    #[test]
    fn only_gzip_bodies_of_a_bounded_size_are_decompressed() {
        let plain = Bytes::from_static(b"{}");
        assert_eq!(decompress(None, &plain), Ok(plain.clone()));
        assert_eq!(
            decompress(Some("gzip"), &compressed(b"{}")),
            Ok(plain.clone())
        );
        assert!(decompress(Some("gzip"), &plain).is_err());
        let bomb = compressed(&vec![0; 100 << 20]);
        assert!(decompress(Some("gzip"), &bomb).is_err());
    }
}
