/** Searches in steps of less than a second, and says after each how far it is. */

import { call } from '../api/client';
import type { FoundRecord, SearchInput } from '../api/types';

export type Progress = {
  records: FoundRecord[];
  searched: number;
  /** Records that are too large or too damaged to be searched to their ends. */
  incomplete: number;
  /** The records that could not be decoded, and why the first one could not. */
  unreadable: number;
  unreadableReason?: string;
  /** Aggregated records that the KPL has sent again after a split. */
  misrouted: number;
  remaining: number;
  reachedAt: number | null;
  cursor: string | null;
  isAtEnd: boolean;
};

export const NOTHING: Progress = {
  records: [],
  searched: 0,
  incomplete: 0,
  unreadable: 0,
  misrouted: 0,
  remaining: 0,
  reachedAt: null,
  cursor: null,
  isAtEnd: false,
};

export const PAGE = 50;
const MOST_LIVE_RECORDS = 500;
const LIVE_INTERVAL_MS = 1000;

async function step(search: SearchInput, before: Progress, cancel: AbortSignal): Promise<Progress> {
  const result = await call('SearchRecords', { ...search, ...(before.cursor !== null && { Cursor: before.cursor }) }, cancel);
  return {
    records: [...before.records, ...result.Records],
    searched: before.searched + result.SearchedRecords,
    incomplete: before.incomplete + result.IncompleteRecords,
    unreadable: before.unreadable + result.UnreadableRecords,
    unreadableReason: before.unreadableReason ?? result.UnreadableReason,
    misrouted: before.misrouted + result.MisroutedRecords,
    remaining: result.RemainingRecords,
    reachedAt: result.ReachedAt ?? before.reachedAt,
    cursor: result.Cursor,
    isAtEnd: result.IsAtEnd,
  };
}

/** Goes on from `before` until it has another page, has searched `bound` more records, or is at the end. */
export async function* searchOn(
  search: SearchInput,
  before: Progress,
  bound: number,
  cancel: AbortSignal,
): AsyncGenerator<Progress> {
  let progress = before;
  do {
    progress = await step({ ...search, Limit: PAGE }, progress, cancel);
    yield progress;
  } while (
    !progress.isAtEnd &&
    progress.records.length < before.records.length + PAGE &&
    progress.searched < before.searched + bound
  );
}

/** New records as they arrive, newest first. */
export async function* searchLive(search: SearchInput, before: Progress, cancel: AbortSignal): AsyncGenerator<Progress> {
  let progress = before;
  while (!cancel.aborted) {
    const next = await step({ ...search, Limit: MOST_LIVE_RECORDS }, { ...progress, records: [] }, cancel);
    progress = { ...next, records: [...next.records.reverse(), ...progress.records].slice(0, MOST_LIVE_RECORDS) };
    yield progress;
    if (progress.isAtEnd) await new Promise((resolve) => window.setTimeout(resolve, LIVE_INTERVAL_MS));
  }
}
