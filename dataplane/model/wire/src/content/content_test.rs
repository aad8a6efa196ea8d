use std::io::Write as _;

use flate2::write::{GzEncoder, ZlibEncoder};
use proptest::prelude::{any, proptest};

use super::*;

const FORMATS: [Compression; 3] = [Compression::Gzip, Compression::Zlib, Compression::Zstd];

fn compress(format: Compression, data: &[u8]) -> Bytes {
    let level = flate2::Compression::fast();
    let compressed = match format {
        Compression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), level);
            encoder.write_all(data).and_then(|()| encoder.finish())
        }
        Compression::Zlib => {
            let mut encoder = ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(data).and_then(|()| encoder.finish())
        }
        Compression::Zstd => zstd::encode_all(data, 1),
    };
    compressed.expect("in memory").into()
}

fn aggregate(members: &[Bytes]) -> Bytes {
    Aggregate::pack("key", None, members.iter().cloned().map(Blob).collect()).0
}

fn content(data: &Bytes) -> Content {
    Expander::new(AGGREGATE_BYTES_MAX).content(data)
}

fn assert_stays(data: impl Into<Bytes>) {
    let data = data.into();
    let read = content(&data);
    assert_eq!(read.data, data);
    assert!(read.compression.is_none() && !read.is_truncated);
}

#[test]
fn each_format_expands_up_to_the_limit() {
    for format in FORMATS {
        let data = compress(format, b"river");
        for (bytes_max, shown) in [(6, "river"), (5, "river"), (4, "rive"), (0, "")] {
            let expected = Content {
                data: shown.into(),
                compression: Some(format),
                is_truncated: shown != "river",
                is_damaged: false,
            };
            assert_eq!(Expander::new(bytes_max).content(&data), expected);
        }
    }
}

#[test]
fn data_that_ends_early_or_goes_on_stays_as_it_is() {
    for format in FORMATS {
        let data = compress(format, b"a river, a river and a river");
        for length in 0..data.len() {
            assert_stays(data.slice(..length));
        }
        assert_stays([&data[..], b"\0"].concat());
        assert_stays([&data[..], b"and more than a header of text"].concat());
    }
    assert_stays("x^2 + y^2");
}

#[test]
fn gzip_and_zstd_that_end_early_are_damaged() {
    for format in FORMATS {
        let data = compress(format, b"a river");
        let excerpt = Excerpt::of(&aggregate(&[data.slice(..data.len() - 1), data]), 100);
        assert_eq!(excerpt.is_damaged, format != Compression::Zlib);
    }
}

#[test]
fn zstd_may_begin_with_skippable_frames() {
    let skippable = b"\x5F\x2A\x4D\x18\x02\0\0\0ab".repeat(2);
    let data = [&skippable[..], &compress(Compression::Zstd, b"river")[..]].concat();
    assert_eq!(content(&data.into()).data, "river");
    for length in 0..=skippable.len() {
        assert_stays(skippable[..length].to_vec());
    }
}

#[test]
fn only_one_layer_of_compression_is_removed() {
    let packed = aggregate(&[Bytes::from("river")]);
    for outer in FORMATS {
        for inner in FORMATS.map(|format| compress(format, b"river")) {
            assert_eq!(content(&compress(outer, &inner)).data, inner);
        }
        assert_eq!(Excerpt::of(&compress(outer, &packed), 100).data.0, packed);
    }
    let nested = aggregate(std::slice::from_ref(&packed));
    assert_eq!(Excerpt::of(&nested, 100).data.0, packed);
}

#[test]
fn bombs_share_one_limit_even_if_they_are_damaged() {
    // This would expand to 4 GiB.
    let frames = compress(Compression::Zstd, &vec![0; 1 << 20]).repeat(4096);
    let bomb = Bytes::from(frames);
    let mut expander = Expander::new(EXPANDED_BYTES_MAX + 10);
    for length in [EXPANDED_BYTES_MAX, 10, 0] {
        let content = expander.content(&bomb);
        assert!(content.is_truncated);
        assert_eq!(content.data.len(), length);
    }

    let intact = compress(Compression::Gzip, &[0; 1000]);
    let mut expander = Expander::new(1500);
    let damaged = expander.content(&intact.slice(..intact.len() - 1));
    assert_eq!(damaged.compression, None);
    assert!(expander.content(&intact).is_truncated);
}

#[test]
fn an_excerpt_joins_the_members_of_an_aggregate() {
    let zstd = compress(Compression::Zstd, b"two");
    let data = aggregate(&[Bytes::from("one"), zstd.clone(), zstd]);
    let whole = Excerpt::of(&data, 11);
    let json = serde_json::json!({
        "Data": "b25lCnR3bwp0d28=", "IsTruncated": false, "Encodings": ["KPL", "zstd"],
    });
    assert_eq!(serde_json::to_value(&whole).expect("JSON"), json);
    assert_eq!(serde_json::from_value(json).ok(), Some(whole));
    for bytes_max in 0..11 {
        let excerpt = Excerpt::of(&data, bytes_max);
        assert!(excerpt.is_truncated);
        assert_eq!(excerpt.data.0, &"one\ntwo\ntwo"[..bytes_max]);
    }
}

proptest! {
    #[test]
    fn binary_data_that_begins_like_zlib_stays_as_it_is(rest in any::<Vec<u8>>()) {
        for header in [[0x78, 0x01], [0x78, 0x9C], [0x08, 0x1D]] {
            assert_stays([&header[..], &rest[..]].concat());
        }
    }
}
