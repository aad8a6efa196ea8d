import assert from 'node:assert/strict';
import { test } from 'node:test';
import { placeLabels } from './labels';
import type { Band } from './layout';

/** Shards with these heights, from top to bottom. Those in `full` have a high load. */
function place(heights: number[], full: number[] = []) {
  let top = 0;
  const bands = heights.map((height, index): Band => {
    const shard = {
      ShardId: String(index),
      StartingHashKey: '0',
      EndingHashKey: '0',
      From: 0,
      To: 0,
      OpenedAt: 0,
      ClosedAt: null,
      Parents: [],
      ReshardId: null,
      Load: [full.includes(index) ? 0.9 : 0.1, null],
      IncomingBytes: [],
    };
    top += height;
    return { shard, left: 0, right: 100, top: top - height, bottom: top, outline: [] };
  });
  const { labels, others } = placeLabels(bands, 100, top);
  return { names: labels.map((it) => Number(it.band.shard.ShardId)), places: labels.map((it) => it.y), others };
}

test('a label is beside its band if there is room', () => {
  assert.deepEqual(place([100, 60]), { names: [0, 1], places: [50, 130], others: 0 });
});

test('the labels of narrow shards move apart, and stay in the order of their bands', () => {
  assert.deepEqual(place([100, 10, 10, 10, 100]), { names: [0, 1, 2, 3, 4], places: [50, 99, 115, 131, 180], others: 0 });
  assert.deepEqual(place([8, 8, 84]).places, [8, 24, 58]);
  assert.deepEqual(place([84, 8, 8]).places, [42, 76, 92]);
});

test('without room for all, the fullest shards have a label, and the others are counted', () => {
  const { names, places, others } = place(Array<number>(60).fill(5), [31, 59]);
  assert.equal(names.length, 17);
  assert.equal(others, 43);
  assert.ok(names.includes(31) && names.includes(59));
  assert.ok(places.every((y, index) => y - (places[index - 1] ?? -8) >= 16 && y <= 300 - 24));
});
