//! Measures how long each codec needs for a large request and a large response: `cargo run --release -p anabranch-wire
//! --example codec_cost`.
//!
//! Prints the median of many runs on one core, for a request of 500 records and a response of 10,000 records of 1 KiB
//! each.

use std::hint::black_box;
use std::time::{Duration, Instant};

use anabranch_wire::shapes::{GetRecordsOutput, PutRecordsInput, PutRecordsRequestEntry};
use anabranch_wire::{
    Action, Blob, BorrowedRecord, Codec, RecordsEncoder, Text, Timestamp, decode, decode_response,
    encode_request,
};

const RECORD_BYTES: usize = 1024;

fn main() {
    for codec in [Codec::Json, Codec::Cbor] {
        let body = encode_request(codec, &put_records(500));
        let cost = median(500, || {
            decode(Action::PutRecords, codec, black_box(&body)).expect("the request is valid")
        });
        report(codec, "decode PutRecords, 500 × 1 KiB", body.len(), cost);

        let stored: Vec<_> = (0..10_000).map(data).collect();
        let write = || get_records(codec, black_box(&stored));
        let bytes = write();
        report(
            codec,
            "encode GetRecords, 10,000 × 1 KiB",
            bytes.len(),
            median(50, write),
        );

        let read = || {
            decode_response::<GetRecordsOutput>(codec, black_box(&bytes))
                .expect("the response is valid")
        };
        report(
            codec,
            "read GetRecords as a client",
            bytes.len(),
            median(50, read),
        );
    }
}

fn report(codec: Codec, what: &str, bytes: usize, cost: Duration) {
    println!("{codec:?}: {what}: {bytes} bytes in {cost:.1?}");
}

fn median<T>(runs: usize, mut work: impl FnMut() -> T) -> Duration {
    let mut times: Vec<_> = (0..runs)
        .map(|_| {
            let start = Instant::now();
            let result = work();
            let time = start.elapsed();
            drop(result);
            time
        })
        .collect();
    times.sort_unstable();
    times[runs / 2]
}

fn data(seed: usize) -> Blob {
    let byte = |index: usize| u8::try_from((index * 31 + seed * 7) % 251).expect("below 256");
    Blob::from((0..RECORD_BYTES).map(byte).collect::<Vec<_>>())
}

fn put_records(count: usize) -> PutRecordsInput {
    let record = |index: usize| PutRecordsRequestEntry {
        partition_key: Some(Text::from(format!("key-{index:08}"))),
        data: data(index),
        ..PutRecordsRequestEntry::default()
    };
    PutRecordsInput {
        records: (0..count).map(record).collect(),
        stream_name: Some("measured".to_owned()),
        ..PutRecordsInput::default()
    }
}

fn get_records(codec: Codec, stored: &[Blob]) -> Vec<u8> {
    let mut out = Vec::new();
    let count = stored.len();
    let response = GetRecordsOutput::default();
    let mut encoder =
        RecordsEncoder::begin(&mut out, codec, &response, count, count * RECORD_BYTES);
    for data in stored {
        encoder.push(&BorrowedRecord {
            sequence_number: "49546986683135544286507457936321625675700192471156785154",
            arrival: Timestamp::from_millis(1_712_345_678_123),
            data: data.as_ref(),
            partition_key: Some("key-00000001"),
            is_encrypted: false,
            is_misrouted: false,
            omitted_copies: None,
            copy_mark: None,
            explicit_hash_key: None,
        });
    }
    encoder.finish();
    out
}
