import assert from 'node:assert/strict';
import { test } from 'node:test';
import { axisClock, bytes, duration, moment, percent, shortShardId, userName, shorten } from './format';

const plain = (text: string) => text.replaceAll('\u00a0', ' ');

test('sizes have three digits and a binary unit', () => {
  const sizes = [0, 999, 1024, 1536, 1048576, 13_002_342, 5e12].map((it) => plain(bytes(it)));
  assert.deepEqual(sizes, ['0 B', '999 B', '1 KiB', '1.5 KiB', '1 MiB', '12.4 MiB', '4.55 TiB']);
});

test('durations have at most two units', () => {
  const durations = [0.2, 74, 2437, 7200, 19_000, 300_000].map((it) => plain(duration(it)));
  assert.deepEqual(durations, ['0 s', '74 s', '41 min', '2 h', '5 h 16 min', '3 d 11 h']);
});

test('small shares are not zero', () => {
  assert.deepEqual(
    [0, 0.004, 0.64, 1.18].map((it) => plain(percent(it))),
    ['0 %', '0.4 %', '64 %', '118 %'],
  );
});

test('names are short', () => {
  assert.equal(shortShardId('shardId-000000000007'), '…007');
  assert.equal(shortShardId('shardId-000000012345'), '…12345');
  assert.equal(shorten('shardId-000000000003 split into 2'), 'Shard …003 split into 2');
  assert.equal(
    shorten(`record ${'49'.repeat(28)} since 2020-01-31T12:00:00Z`),
    `record 4949…4949 since ${moment(1580472000000)}`,
  );
  assert.equal(userName('arn:aws:iam::000000000000:user/alice'), 'alice');
});

test('the error of a target stays exact', () => {
  const error = `${'49'.repeat(28)} at 2020-01-31T12:00:00Z: 1000 records`;
  assert.equal(shorten(`blocked since 2020-01-31T12:00:00Z: ${error}`), `blocked since ${moment(1580472000000)}: ${error}`);
});

test('the labels of a time axis differ', () => {
  for (const step of [10_000, 30_000, 60_000]) assert.notEqual(axisClock(0, step), axisClock(step, step));
});
