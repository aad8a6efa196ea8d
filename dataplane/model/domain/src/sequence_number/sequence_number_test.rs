//! Tests the layout with sequence numbers from AWS, and their order.

use proptest::prelude::*;

use super::*;

fn shard(index: u32) -> ShardId {
    ShardId::new(index).unwrap()
}

#[test]
fn a_sequence_number_from_aws_is_parsed_correctly() {
    // From AWS's documentation; in hexadecimal 2 05bf4e5c2 6 0000000067648a17 00 05c181eea 00000006 2.
    let text = "49590338271490256608559692538361571095921575989136588898";
    let number: SequenceNumber = text.parse().unwrap();
    assert_eq!(number.shard_created_secs(), 0x5bf4_e5c2);
    assert_eq!(number.shard(), shard(6));
    assert_eq!(number.ordinal(), 0x6764_8a17);
    assert_eq!(number.time_secs(), 0x5c18_1eea);
    assert_eq!(number.to_string(), text);
}

#[test]
fn the_text_has_the_documented_layout() {
    let created = Timestamp::from_secs(0x54c0_c1ea);
    let number = SequenceNumber::record(
        created,
        shard(0x12),
        0x1234,
        Timestamp::from_secs(0x54c0_c200),
    );
    // 2 054c0c1ea 2 0000000000001234 00 054c0c200 00000012 2
    assert_eq!(
        number.to_string(),
        "49547214852987035600592824332674383204733302863856402722"
    );
}

#[test]
fn the_first_record_is_greater_than_the_starting_number_for_any_clock() {
    let created = Timestamp::from_secs(1_700_000_000);
    let starting = SequenceNumber::starting(created, shard(0));
    let first = SequenceNumber::record(created, shard(0), 0, Timestamp::EPOCH);
    assert!(first > starting);
    assert_eq!(starting.ordinal_after(), 0);
    assert_eq!(first.ordinal_after(), 1);
}

#[test]
fn the_smallest_and_the_greatest_number_have_56_digits() {
    let least = SequenceNumber::starting(Timestamp::EPOCH, ShardId::FIRST);
    let greatest =
        SequenceNumber::ending(Timestamp::MAX, shard(ShardId::INDEX_MAX), Timestamp::MAX);
    for number in [least, greatest] {
        assert_eq!(number.text().as_str().parse(), Ok(number));
        assert!(!number.text().as_str().starts_with('0'));
    }
}

#[test]
fn a_small_number_is_parsed_as_the_oldest_layout() {
    let given: ClientSequenceNumber = "5".parse().unwrap();
    assert_eq!(given.version(), SequenceNumberVersion::V0);
    assert!(given.shard().is(shard(5)));
    assert_eq!(given.number(), None);
}

#[test]
fn a_negative_shard_is_printed_as_on_aws() {
    // The current layout, but with 8 as the first digit of the shard: 2 054c0c1ea 0 0000000000000000 00 054c0c1ea
    // 80000000 2.
    let given: ClientSequenceNumber = "49547214852942434110195763080757717448783832709244911618"
        .parse()
        .unwrap();
    assert_eq!(given.shard().to_string(), "shardId--02147483648");
    assert_eq!(given.number(), None);
}

#[test]
fn numbers_without_a_known_layout_are_refused() {
    for text in [
        "",
        "-1",
        "1a",
        // The creation time is too late: AWS responds that the number is invalid.
        "26227199374822427428162556223570313216",
        // 2^129 and 2^185: between the layouts.
        "680564733841876926926749214863536422912",
        "49039857307708443467467104868809893875799651909875269632",
        // 1.5 × 2^185.
        "73559785961562665201200657303214840813699477864812904448",
        // More than 192 bits.
        "9999999999999999999999999999999999999999999999999999999999",
    ] {
        assert_eq!(
            text.parse::<ClientSequenceNumber>(),
            Err(InvalidSequenceNumber),
            "{text}"
        );
    }
}

#[test]
fn a_continuation_number_differs_from_its_record_in_the_step() {
    let created = Timestamp::from_secs(0x54c0_c1ea);
    let arrival = Timestamp::from_secs(0x54c0_c200);
    let record = SequenceNumber::record(created, shard(0x12), 0x1234, arrival);
    // 2 054c0c1ea 2 0000000000001234 01 054c0c200 00000012 2
    assert_eq!(
        record.continuation().to_string(),
        "49547214852987035600592824332674387927099785733501616418"
    );
    let starting = SequenceNumber::starting(created, shard(0));
    assert_eq!(starting.continuation(), starting);
}

#[test]
fn a_number_that_is_older_than_its_record_is_foreign() {
    let at = |ordinal, secs| {
        let created = Timestamp::from_secs(100);
        SequenceNumber::record(created, shard(0), ordinal, Timestamp::from_secs(secs))
    };
    for (given, relation) in [
        (at(7, 200), Relation::Same),
        (at(7, 200).continuation(), Relation::Continues),
        (at(7, 201), Relation::Later),
        (at(7, 199), Relation::Foreign),
        (at(7, 199).continuation(), Relation::Foreign),
    ] {
        assert_eq!(given.relation_to(&at(7, 200)), relation, "{given:?}");
    }
    assert!(at(7, 1_200).can_precede(&at(8, 300)));
    assert!(!at(7, 1_201).can_precede(&at(8, 300)));
}

fn any_number() -> impl Strategy<Value = SequenceNumber> {
    (
        0_u64..16_025_175_000,
        0..=ShardId::INDEX_MAX,
        0..SequenceNumber::ORDINAL_MAX,
        1_u64..1_000_000,
    )
        .prop_map(|(created, index, ordinal, later)| {
            let arrival = Timestamp::from_secs(created + later);
            SequenceNumber::record(
                Timestamp::from_secs(created),
                shard(index),
                ordinal,
                arrival,
            )
        })
}

proptest! {
    #[test]
    fn decimal_text_round_trips(number in any_number()) {
        let text = number.text();
        prop_assert_eq!(text.as_str().parse(), Ok(number));
        prop_assert_eq!(text.as_str(), number.to_string());
    }

    #[test]
    fn bytes_round_trip_and_keep_the_order(a in any_number(), b in any_number()) {
        prop_assert_eq!(SequenceNumber::from_bytes(a.to_bytes()), Ok(a));
        prop_assert_eq!(a.cmp(&b), a.to_bytes().cmp(&b.to_bytes()));
    }

    #[test]
    fn continuation_numbers_lie_between_two_records(record in any_number(), events in 1..300) {
        let created = Timestamp::from_secs(record.shard_created_secs());
        let next = SequenceNumber::record(created, record.shard(), record.ordinal() + 1, created);
        prop_assume!(next.ordinal() > record.ordinal());
        let number = (0..events).fold(record, |number, _| number.continuation());
        prop_assert!(record.to_bytes() < number.to_bytes() && number.to_bytes() < next.to_bytes());
        prop_assert!(record < number && number < next);
        prop_assert_eq!(number.text().as_str().parse(), Ok(number));
        prop_assert_eq!(number.ordinal_after(), next.ordinal());
    }

    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes: [u8; 24]) {
        let _ = SequenceNumber::from_bytes(bytes);
    }

    #[test]
    fn numbers_and_their_texts_have_the_same_order(a in any_number(), b in any_number()) {
        // All texts have 56 digits, so they have the same order as the numbers.
        prop_assert_eq!(a.cmp(&b), a.text().as_bytes().cmp(b.text().as_bytes()));
    }

    #[test]
    fn numbers_grow_with_the_ordinal_even_when_the_clock_goes_back(
        number in any_number(), step in 1_u64..1000, arrival in 0_u64..20_000_000_000,
    ) {
        let created = Timestamp::from_secs(number.shard_created_secs());
        let ordinal = number.ordinal().saturating_add(step).min(SequenceNumber::ORDINAL_MAX - 1);
        prop_assume!(ordinal > number.ordinal());
        let later = SequenceNumber::record(created, number.shard(), ordinal, Timestamp::from_secs(arrival));
        prop_assert!(later > number);
        prop_assert!(SequenceNumber::ending(created, number.shard(), Timestamp::EPOCH) > later);
    }

    #[test]
    fn a_child_starts_above_its_parents_end(
        number in any_number(), child in 0..=ShardId::INDEX_MAX, age in 1_u64..1000, closed in 0_u64..20_000_000_000,
    ) {
        let parent_created = number.shard_created_secs();
        prop_assume!(parent_created + age < 16_025_175_000);
        let end = SequenceNumber::ending(
            Timestamp::from_secs(parent_created), number.shard(), Timestamp::from_secs(closed),
        );
        prop_assert!(SequenceNumber::starting(Timestamp::from_secs(parent_created + age), shard(child)) > end);
    }

    #[test]
    fn parsing_arbitrary_text_never_panics(text in "[0-9]{0,130}") {
        let _ = text.parse::<ClientSequenceNumber>();
    }
}
