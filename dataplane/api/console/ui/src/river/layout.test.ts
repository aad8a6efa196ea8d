import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Reshard, ShardHistory } from '../api/types';
import { HASH_KEYS } from './hash-keys';
import { bandAt, layOut } from './layout';

const MIDDLE = HASH_KEYS / 2n;

const shard = (id: string, range: [bigint, bigint], open: [number, number | null], parents: string[] = []): ShardHistory => ({
  ShardId: id,
  StartingHashKey: String(range[0]),
  EndingHashKey: String(range[1] - 1n),
  From: 0,
  To: 0,
  OpenedAt: open[0],
  ClosedAt: open[1],
  Parents: parents,
  ReshardId: parents.length > 0 ? open[0] : null,
  Load: [],
  IncomingBytes: [],
});

const reshard = (id: number): Reshard => ({
  ReshardId: id,
  StartedAt: id,
  FinishedAt: id,
  Trigger: 'WriteLoadHigh',
  Reason: '',
  ShardCountBefore: 1,
  ShardCountAfter: 2,
});

const time = { start: 0, end: 1000, now: 1000 };
const size = { width: 1000, height: 100 };

// One shard splits at 300, and its children merge at 700.
const SHARDS = [
  shard('a', [0n, HASH_KEYS], [0, 300]),
  shard('b', [0n, MIDDLE], [301, 700], ['a']),
  shard('c', [MIDDLE, HASH_KEYS], [301, 699], ['a']),
  shard('d', [0n, HASH_KEYS], [701, null], ['b', 'c']),
];

test('a split forks the band and a merge joins it, without a gap in time', () => {
  const { bands } = layOut(SHARDS, [], time, size);
  assert.deepEqual(
    bands.map(({ left, right }) => [left, right]),
    [
      [0, 300],
      [300, 700],
      [300, 700],
      [700, 1000],
    ],
  );
});

test('an island between two shards has its tips at the fork and at the confluence', () => {
  const { bands } = layOut(SHARDS, [], time, size);
  const lowerBank = (bands[1]?.outline ?? []).filter(([, y]) => y > 25);
  const upperBank = (bands[2]?.outline ?? []).filter(([, y]) => y < 75);
  const islandAt = (x: number) => {
    const height = (bank: typeof lowerBank) => bank.find((point) => point[0] === x)?.[1] ?? NaN;
    return height(upperBank) - height(lowerBank);
  };
  assert.equal(islandAt(300), 0);
  assert.equal(islandAt(700), 0);
  assert.ok(islandAt(360) > 4);
  assert.ok(islandAt(640) > 4);
});

test('each reshard has a mark where the bands meet', () => {
  const { confluences } = layOut(SHARDS, [reshard(301), reshard(701)], time, size);
  assert.deepEqual(
    confluences.map(({ x, y, isFirst }) => [x, y, isFirst]),
    [
      [300, 50, true],
      [700, 50, true],
    ],
  );
});

test('the shard of a single hash key is visible', () => {
  const ranges = [shard('a', [0n, MIDDLE], [0, null]), shard('b', [MIDDLE, MIDDLE + 1n], [0, null])];
  const { bands } = layOut([...ranges, shard('c', [MIDDLE + 1n, HASH_KEYS], [0, null])], [], time, size);
  const [, band] = bands;
  assert.ok(band && band.bottom - band.top >= 7);
  assert.equal(bandAt(bands, [500, (band.top + band.bottom) / 2]), band);
});

test('a split into many has a band for each child and a mark at each new boundary', () => {
  const quarter = HASH_KEYS / 4n;
  const children = [0n, 1n, 2n, 3n].map((it) => shard(`b${it}`, [it * quarter, (it + 1n) * quarter], [301, null], ['a']));
  const { bands, confluences } = layOut([shard('a', [0n, HASH_KEYS], [0, 300]), ...children], [reshard(301)], time, size);
  assert.deepEqual(
    bands.slice(1).map(({ left, top }) => [left, top]),
    [0, 25, 50, 75].map((top) => [300, top]),
  );
  assert.deepEqual(
    confluences.map(({ x, y }) => [x, y]),
    [25, 50, 75].map((y) => [300, y]),
  );
});
