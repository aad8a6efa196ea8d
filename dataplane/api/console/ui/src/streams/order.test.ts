import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Level, StreamStatus } from '../api/types';
import { sortStreams } from './order';

const stream = (StreamName: string, Level: Level, IncomingBytes: number, seconds: number | null): StreamStatus => ({
  StreamName,
  Status: 'ACTIVE',
  Mode: 'PROVISIONED',
  OpenShards: 1,
  Replicas: 1,
  Curve: null,
  IncomingBytes,
  IncomingRecords: 0,
  OutgoingBytes: 0,
  ThrottledRecords: 0,
  WorstConsumer: seconds === null ? null : { ConsumerName: 'c', Lag: { Records: 1, Seconds: seconds }, BatchWindowSeconds: 0 },
  HasUnknownLag: false,
  Queues: [],
  Size: null,
  Health: { Level, Text: '', IsShared: false },
});

const STREAMS = [stream('a', 'Ok', 5, 0), stream('b', 'Ok', 9, 80), stream('c', 'Error', 0, 3), stream('d', 'Warning', 1, null)];

const order = (column: Parameters<typeof sortStreams>[1]['column'], isReversed = false) =>
  sortStreams(STREAMS, { column, isReversed })
    .map((it) => it.StreamName)
    .join('');

test('the worst stream is first, then the busiest', () => assert.equal(order('health'), 'cdba'));

test('a stream that is down comes before one that only lacks the lease tables', () => {
  const busy: StreamStatus = { ...stream('e', 'Error', 9, null), Health: { Level: 'Error', Text: '', IsShared: true } };
  const sorted = sortStreams([busy, ...STREAMS], { column: 'health', isReversed: false });
  assert.equal(sorted.map((it) => it.StreamName).join(''), 'cedba');
});

test('each column sorts by its numbers, and names by the alphabet', () => {
  assert.equal(order('lag'), 'bcad');
  assert.equal(order('in', true), 'cdab');
  assert.equal(order('name'), 'abcd');
});

test('the size counts volumes and bucket, and an unknown size is last', () => {
  const sized = (name: string, VolumeBytes: number, BucketBytes: number | null): StreamStatus => ({
    ...stream(name, 'Ok', 0, null),
    Size: { Records: 1, VolumeBytes, BucketBytes, OldestRecordAt: null, UnknownShards: 0 },
  });
  const streams = [stream('a', 'Ok', 9, null), sized('b', 0, 0), sized('c', 5, null), sized('d', 3, 3)];
  const sorted = sortStreams(streams, { column: 'size', isReversed: false });
  assert.equal(sorted.map((it) => it.StreamName).join(''), 'dcba');
});
