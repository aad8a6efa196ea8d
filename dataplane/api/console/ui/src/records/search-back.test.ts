import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { FoundRecord, SearchInput } from '../api/types';
import { NOTHING } from './search';
import { searchBack } from './search-back';

const NOW = 1_800_000_000_000;

/** Searches records with these arrival times, of which every `nth` matches. Returns the indexes that each "Go on" has found. */
async function search(times: number[], nth: number, rounds: number, Until?: number) {
  let calls = 0;
  const ask = async (input: SearchInput) => {
    calls += 1;
    const indexAt = (time: number) => times.filter((it) => it < time).length;
    const start = Number(input.Cursor ?? indexAt(typeof input.From === 'number' ? input.From : 0));
    const end = indexAt(input.Until ?? Infinity);
    const Records: FoundRecord[] = [];
    let next = start;
    for (; next < end && Records.length < (input.Limit ?? 0); next += 1) {
      if (!input.Contains || next % nth === 0) Records.push({ SequenceNumber: String(next) } as FoundRecord);
    }
    return {
      Records,
      SearchedRecords: next - start,
      SearchedBytes: 0,
      IncompleteRecords: 0,
      UnreadableRecords: 0,
      MisroutedRecords: 0,
      RemainingRecords: end - next,
      ReachedAt: next > start ? (times[next - 1] ?? null) : null,
      Cursor: String(next),
      IsAtEnd: next >= end,
    };
  };
  const input = { StreamName: 's', Contains: 'x', ...(Until !== undefined && { Until }) };
  let progress = NOTHING;
  for (let round = 0; round < rounds && !progress.isAtEnd; round += 1) {
    // oxlint-disable-next-line no-await-in-loop -- Each round continues the last one.
    for await (progress of searchBack(input, progress, { bound: 1e7, now: NOW, ask }));
  }
  return { ...progress, found: progress.records.map((it) => Number(it.SequenceNumber)), calls };
}

const arrivals = (count: number, time: (index: number) => number) => Array.from({ length: count }, (_, index) => time(index));

test('the newest matches of a burst long ago are found without searching all of it', async () => {
  const burst = arrivals(50_000, (index) => NOW - 80_000_000 + index);
  const { found, searched, remaining, calls } = await search(burst, 10, 1);
  assert.deepEqual(found.slice(0, 2), [49_990, 49_980]);
  assert.ok(found.length >= 50 && searched < 3000 && calls < 50, `${found.length} ${searched} ${calls}`);
  assert.equal(searched + remaining, 50_000);
});

test('going on finds each match once, also in a full millisecond and after the time of the browser', async () => {
  const times = arrivals(3000, (index) => NOW - 4000 + 1000 * Math.floor(index / 500));
  const { found, searched, isAtEnd } = await search(times, 1, 100);
  assert.deepEqual(found, times.map((_, index) => index).toReversed());
  assert.deepEqual([searched, isAtEnd], [3000, true]);
});

test('an end time leaves out later records, and an empty stream ends at once', async () => {
  assert.deepEqual((await search([NOW - 9000, NOW - 5000, NOW - 10], 1, 1, NOW - 10)).found, [1, 0]);
  const { isAtEnd, calls } = await search([], 1, 1);
  assert.deepEqual([isAtEnd, calls], [true, 2]);
});
