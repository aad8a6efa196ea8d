import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Reshard } from '../api/types';
import { aboutHotKey, explain, readable } from './reasons';

const reshard = (trigger: string, reason: string, before: number, after: number): Reshard => ({
  ReshardId: 1,
  StartedAt: 0,
  FinishedAt: 1,
  Trigger: trigger,
  Reason: reason,
  ShardCountBefore: before,
  ShardCountAfter: after,
});

test('the autoscaler gives its measurements', () => {
  const reason =
    'WriteLoadHigh: 1 to 2 shards (write load of 1.20 shards, 3.0 % refused); shardId-000000000000 split into 2 (by load)';
  assert.deepEqual(explain(reshard('WriteLoadHigh', reason, 1, 2)), {
    headline: 'Split because the write load was high',
    details: ['All shards together: on average 120 % of the limit of one, 3.0 % throttled', 'Shard …000 split into 2 (by load)'],
  });
});

test('loads are shares of a limit', () => {
  const split = '…033 split into 2 (by load): load 1.31 of its limit over 15 s, 0.98 over 60 s, 3 % refused, 0.95 expected';
  assert.equal(
    readable(split),
    'Shard …033 split into 2 (by load): 131 % of its limit over 15 s, 98 % over 60 s, 3 % throttled, 95 % expected soon',
  );
  assert.doesNotMatch(readable(`${split}; ${split}`), /\d\.\d/);
  const merge = '…014 and …015 merged: together 0.46 of the limit of one shard, low for 60 s';
  assert.equal(readable(merge), 'Shard …014 and …015 merged: together 46 % of the limit of one shard, for 60 s');
});

test('no reason keeps a fraction', () => {
  for (const [reason, expected] of [
    [
      'bursts of 2.50 times its limit are throttled, at a load of 0.30 over 60 s',
      'bursts of 250 % of its limit are throttled, at 30 % over 60 s',
    ],
    ['GetRecords uses 0.98 of the read limit', 'GetRecords uses 98 % of the read limit'],
    [
      'together 0.30 of the limit of one shard, with peaks of 0.55, low for 60 s',
      'together 30 % of the limit of one shard, with peaks of 55 %, for 60 s',
    ],
    ['the busiest has 2.00 of its limit, the mean is 0.50', 'the busiest has 200 % of its limit, the mean is 50 %'],
  ] as const) {
    assert.equal(readable(reason), expected);
  }
  assert.equal(explain(reshard('ConsumerLag', '', 1, 3)).headline, 'Split because a consumer was falling behind');
});

test('a caller has a name', () => {
  const reason = 'MergeShards by arn:aws:iam::000000000000:user/alice';
  assert.equal(explain(reshard('MergeShards', reason, 2, 1)).headline, 'Merged by alice with MergeShards');
  assert.equal(explain(reshard('UpdateShardCount', 'UpdateShardCount', 2, 4)).headline, 'Split with UpdateShardCount');
});

test('a decision is a sentence', () => {
  assert.equal(readable('WriteLoadLow: 3 to 2 shards'), 'Because the write load was low: 3 to 2 shards');
  assert.equal(readable('no decision'), 'no decision');
});

test('a hot key has its name', () => {
  const finding = 'the partition key with hash 123456789012 has a load of 1.35 of the limit of a shard';
  const keys = [{ PartitionKey: '$& shardId-000000000001', HashKey: '123456789012', Share: 1 }];
  assert.equal(aboutHotKey(finding, keys), 'The partition key “$& shardId-000000000001” has 135 % of the limit of a shard');
  assert.equal(aboutHotKey(finding, []), 'The partition key with hash 12345678… has 135 % of the limit of a shard');
});
