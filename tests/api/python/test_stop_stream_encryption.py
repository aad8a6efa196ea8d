"""StopStreamEncryption."""

from harness import kinesis as k

KEY = "alias/aws/kinesis"


def test_what_was_sealed_stays_readable_and_new_records_are_plain(kinesis, stream):
    kinesis.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=KEY)
    k.wait_active(kinesis, stream)
    kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"sealed")
    kinesis.stop_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=KEY)
    k.wait_active(kinesis, stream)
    described = kinesis.describe_stream(StreamName=stream)["StreamDescription"]
    assert described["EncryptionType"] == "NONE"
    assert "KeyId" not in described
    assert "EncryptionType" not in kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"plain")
    records = k.read_all(kinesis, stream, "shardId-000000000000", at_least=2)
    assert [(record["Data"], record.get("EncryptionType")) for record in records] == [(b"sealed", "KMS"), (b"plain", None)]


def test_only_the_key_of_an_encrypted_stream_stops_it(kinesis, stream):
    def stop(key):
        kinesis.stop_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=key)

    kms = f"arn:aws:kms:us-east-1:{k.ACCOUNT_ID}:"
    for key, its_arn in [(KEY, kms + KEY), ("1234abcd", kms + "key/1234abcd")]:
        with k.refused("InvalidArgumentException", "Cannot stop encrypting an unencrypted stream."):
            stop(key)
        kinesis.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId=key)
        with k.refused("InvalidArgumentException", contains=f"is encrypted with the key {key}"):
            stop(kms + "key/another")
        stop(its_arn)


def test_an_unknown_stream_is_not_found(kinesis):
    with k.refused("ResourceNotFoundException", f"Stream no-such under account {k.ACCOUNT_ID} not found."):
        kinesis.stop_stream_encryption(StreamName="no-such", EncryptionType="KMS", KeyId=KEY)
