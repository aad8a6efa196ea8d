/** What to search for. It is in the address, so that a search can be shared. */

import type { SearchInput } from '../api/types';
import { query, setQuery } from '../router';

export const STARTS = {
  newest: 'Newest first',
  before: 'Before a time',
  since: 'Since a time',
  period: 'In a period',
  at: 'At a sequence number',
  oldest: 'Oldest first',
  live: 'Live: only new records',
};

/** `newest` and `before` search backward. */
export type Start = keyof typeof STARTS;

export type Criteria = {
  start: Start;
  /** Milliseconds since 1970, or the sequence number of `at`. */
  value: string;
  /** The end of a `period`. */
  until: string;
  shard: string;
  key: string;
  contains: string;
  ignoresCase: boolean;
  pattern: string;
  bound: number;
};

export const BOUNDS = [100_000, 1_000_000, 10_000_000, 100_000_000];
const DEFAULT_BOUND = 10_000_000;

export const isTime = (start: Start): boolean => start === 'since' || start === 'before' || start === 'period';

export const isBackward = (start: Start): boolean => start === 'newest' || start === 'before';

const isMillis = (text: string): boolean => /^\d{1,14}$/.test(text);

/** A value that the form cannot have is left out. */
export function readCriteria(): Criteria {
  const text = (name: string) => query.value.get(name) ?? '';
  const start = Object.hasOwn(STARTS, text('start')) ? (text('start') as Start) : 'newest';
  const isValid = (!isTime(start) || isMillis(text('value'))) && (start !== 'period' || isMillis(text('until')));
  return {
    start: isValid ? start : 'newest',
    value: text('value'),
    until: text('until'),
    shard: text('shard'),
    key: text('key'),
    contains: text('contains'),
    ignoresCase: text('case') === 'ignore',
    pattern: text('pattern'),
    bound: BOUNDS.find((bound) => String(bound) === text('bound')) ?? DEFAULT_BOUND,
  };
}

export function writeCriteria({ start, value, until, shard, key, contains, ignoresCase, pattern, bound }: Criteria): void {
  const needsValue = isTime(start) || start === 'at';
  const values = {
    start: start === 'newest' ? null : start,
    value: needsValue ? value : null,
    until: start === 'period' ? until : null,
    shard,
    key,
    contains,
    case: ignoresCase ? 'ignore' : null,
    pattern: pattern.trim(),
    bound: bound === DEFAULT_BOUND ? null : String(bound),
  };
  setQuery(values, { isStep: true });
}

export const hasFilter = ({ key, contains, pattern }: Criteria): boolean => key !== '' || contains !== '' || pattern !== '';

/** A search for something looks at all records, unless it says where to start. */
export function searchOf(stream: string, criteria: Criteria): SearchInput {
  const { start, value, until, shard, key, contains, ignoresCase, pattern } = criteria;
  const isForwardInTime = start === 'since' || start === 'period';
  const from = isForwardInTime ? Number(value) : start === 'at' ? value : start === 'live' ? 'Latest' : 'TrimHorizon';
  return {
    StreamName: stream,
    From: from,
    ...(start === 'before' && { Until: Number(value) }),
    ...(start === 'period' && { Until: Number(until) }),
    ...(shard && { ShardId: shard }),
    // After a split or a merge, the new records are in the children.
    ...(shard && start === 'live' && { WithDescendants: true }),
    ...(key && { PartitionKey: key }),
    ...(contains && { Contains: contains }),
    ...(contains && ignoresCase && { IgnoreCase: true }),
    ...(pattern && { Filter: [pattern] }),
  };
}
