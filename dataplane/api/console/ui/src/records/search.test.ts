import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findPeriod } from './search';

const DAY = 24 * 3600;

/** Counts the calls, for records that arrived these seconds ago. */
async function search(ages: number[], guess: number) {
  let calls = 0;
  const seconds = await findPeriod(
    async (period) => {
      calls += 1;
      return ages.filter((age) => age <= period).length;
    },
    guess,
    DAY,
  );
  return { found: ages.filter((age) => age <= seconds).length, calls };
}

test('a steady stream needs one call', async () => {
  const steady = Array.from({ length: 100_000 }, (_, index) => index / 50);
  assert.deepEqual(await search(steady, 2), { found: 101, calls: 1 });
});

test('the end of a burst long ago is found', async () => {
  const burst = Array.from({ length: 100_000 }, (_, index) => 5000 + index / 50);
  const { found, calls } = await search(burst, DAY);
  assert.ok(found >= 50 && found <= 200, String(found));
  assert.ok(calls < 20, String(calls));
});

test('few records are shown at once', async () => {
  assert.deepEqual(await search([1, 80_000], DAY), { found: 2, calls: 1 });
});
