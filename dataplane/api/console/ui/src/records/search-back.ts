/**
 * Searches from the newest record back.
 *
 * The server searches only forward, so this searches one period after the other, each before the last. A period with too many
 * records or matches is given up, and its later half is tried. The cursor of the progress is the start of the last period.
 */

import type { FoundRecord, SearchInput, SearchOutput } from '../api/types';
import { PAGE, type Progress } from './search';

const MOST_MATCHES = 4 * PAGE;
/** A period is searched to its end before its matches are shown, so this limits the wait. */
const MOST_RECORDS = 1_000_000;
const FIRST_PERIOD_MS = 1000;

type Ask = (input: SearchInput) => Promise<SearchOutput>;

/** Goes on from `before` until it has another page, has searched `bound` more records, or is at the oldest record. */
export async function* searchBack(
  search: SearchInput,
  before: Progress,
  { bound, now, ask }: { bound: number; now: number; ask: Ask },
): AsyncGenerator<Progress> {
  let until = before.cursor === null ? search.Until : Number(before.cursor);
  const ending = () => (until === undefined ? {} : { Until: until });
  const { StreamName, ShardId } = search;
  const first = await ask({ StreamName, ...(ShardId && { ShardId }), ...ending(), Raw: true, Limit: 1 });
  const oldest = first.ReachedAt ?? Infinity;
  let progress = { ...before, remaining: first.SearchedRecords + first.RemainingRecords };
  let length = FIRST_PERIOD_MS;
  // A start from which on there is too much.
  let tooEarly: number | null = null;
  while (progress.records.length < before.records.length + PAGE && progress.searched < before.searched + bound) {
    const end = Math.min(until ?? now, now);
    const start: number = tooEarly === null ? Math.max(0, end - length) : Math.floor((tooEarly + end) / 2);
    const isAtEnd = start <= oldest;
    const input = { ...search, From: isAtEnd ? 'TrimHorizon' : start, ...ending() };
    // oxlint-disable-next-line no-await-in-loop -- Each period depends on what the last one held.
    const period = await searchPeriod(input, end - start > 1 ? Math.min(bound, MOST_RECORDS) : null, ask);
    if (period === null) {
      tooEarly = start;
      continue;
    }
    if (period.searched > 0 || start === tooEarly) tooEarly = null;
    length = 4 * Math.max(1, end - start);
    until = start;
    progress = {
      records: [...progress.records, ...period.records.toReversed()],
      searched: progress.searched + period.searched,
      incomplete: progress.incomplete + period.incomplete,
      unreadable: progress.unreadable + period.unreadable,
      unreadableReason: progress.unreadableReason ?? period.unreadableReason,
      misrouted: progress.misrouted + period.misrouted,
      remaining: isAtEnd ? 0 : Math.max(0, progress.remaining - period.searched),
      reachedAt: isAtEnd ? null : start,
      cursor: String(start),
      isAtEnd,
    };
    yield progress;
    if (isAtEnd) return;
  }
}

/** `null` if the period has more than `mostRecords` records, or too many matches. Without that limit, it is never given up. */
async function searchPeriod(input: SearchInput, mostRecords: number | null, ask: Ask) {
  const period = {
    records: [] as FoundRecord[],
    searched: 0,
    incomplete: 0,
    misrouted: 0,
    unreadable: 0,
    unreadableReason: undefined as string | undefined,
  };
  let page: SearchOutput | null = null;
  do {
    // oxlint-disable-next-line no-await-in-loop -- Each page needs the cursor of the last one.
    page = await ask({ ...input, Limit: MOST_MATCHES, ...(page !== null && { Cursor: page.Cursor }) });
    period.records.push(...page.Records);
    period.searched += page.SearchedRecords;
    period.incomplete += page.IncompleteRecords;
    period.unreadable += page.UnreadableRecords;
    period.unreadableReason ??= page.UnreadableReason;
    period.misrouted += page.MisroutedRecords;
    const isTooLong = period.records.length >= MOST_MATCHES || period.searched + page.RemainingRecords > (mostRecords ?? 0);
    if (mostRecords !== null && isTooLong && !page.IsAtEnd) return null;
  } while (!page.IsAtEnd);
  return period;
}
