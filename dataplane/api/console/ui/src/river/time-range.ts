/** The time that the river shows. It is in the address, so that a link shows the same. */

import { query, setQuery } from '../router';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

export const RANGES = [
  { name: '15m', title: '15 min', length: 15 * MINUTE },
  { name: '1h', title: '1 h', length: HOUR },
  { name: '6h', title: '6 h', length: 6 * HOUR },
  { name: '24h', title: '24 h', length: 24 * HOUR },
  { name: '7d', title: '7 d', length: 7 * 24 * HOUR },
];

const LONGEST = 7 * 24 * HOUR;
export const SHORTEST = MINUTE;

/** `end` is null while the picture follows the clock. */
export type Shown = { length: number; end: number | null };

export function shownRange(standard: number): Shown {
  const [from, to] = [Number(query.value.get('from')), Number(query.value.get('to'))];
  if (Number.isSafeInteger(from) && Number.isSafeInteger(to) && from > 0 && to > from) return { length: to - from, end: to };
  return { length: RANGES.find((range) => range.name === query.value.get('range'))?.length ?? standard, end: null };
}

/** The shortest range in which the last reshard is visible, so that the picture shows how the shards came to be. */
export function rangeWith(lastReshard: number | undefined, now: number): number {
  if (lastReshard === undefined) return 15 * MINUTE;
  return RANGES.find((range) => now - lastReshard < range.length * 0.9)?.length ?? LONGEST;
}

export const showLast = (name: string): void => setQuery({ range: name, from: null, to: null });

/** A time range within what the server knows. One that ends now follows the clock if it has a name. */
export function showBetween(from: number, to: number, now: number): void {
  const length = Math.min(LONGEST, Math.max(SHORTEST, to - from));
  const end = Math.min(now, (from + to + length) / 2);
  const named = RANGES.find((range) => Math.abs(range.length - length) < range.length * 0.02);
  if (named && now - end < length * 0.02) showLast(named.name);
  else setQuery({ range: null, from: String(Math.round(end - length)), to: String(Math.round(end)) });
}

/** What a key does to the time between `start` and `end`; false if it is another key. */
export function moveByKey(key: string, { start, end, now }: { start: number; end: number; now: number }): boolean {
  const length = end - start;
  if (key === '+' || key === '=') showBetween(start + length / 4, end - length / 4, now);
  else if (key === '-') showBetween(start - length / 2, end + length / 2, now);
  else if (key === 'ArrowLeft') showBetween(start - length / 4, end - length / 4, now);
  else if (key === 'ArrowRight') showBetween(start + length / 4, end + length / 4, now);
  else if (key === '0') showLast('15m');
  else return false;
  return true;
}

const STEPS = [
  10_000,
  30_000,
  MINUTE,
  2 * MINUTE,
  5 * MINUTE,
  10 * MINUTE,
  30 * MINUTE,
  HOUR,
  3 * HOUR,
  6 * HOUR,
  12 * HOUR,
  24 * HOUR,
];

/** Round local times between `start` and `end`, about `count` of them. */
export function ticks(start: number, end: number, count: number): { step: number; times: number[] } {
  const step = STEPS.find((it) => (end - start) / it <= count) ?? LONGEST / 7;
  const offset = new Date(end).getTimezoneOffset() * MINUTE;
  const times = [];
  for (let at = Math.ceil((start - offset) / step) * step + offset; at <= end; at += step) times.push(at);
  return { step, times };
}
