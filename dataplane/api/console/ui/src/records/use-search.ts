/** Runs a search while the page shows it. After a stop or an outage, it continues at its cursor. */

import { useQuery } from '@tanstack/preact-query';
import type { RefObject } from 'preact';
import { call, isRefusal, messageOf, now } from '../api/client';
import { queryClient } from '../api/queries';
import type { SearchInput, StreamDetails } from '../api/types';
import { type Criteria, isBackward, searchOf } from './criteria';
import { NOTHING, type Progress, searchLive, searchOn } from './search';
import { searchBack } from './search-back';

/** `startedAt` is the time up to which a search from the newest record has looked. */
type State = { progress: Progress; failure: string | null; startedAt: number };

export type RunningSearch = State & { isRunning: boolean; goOn: () => void; stop: () => void };

function stepsOf(search: SearchInput, { start, bound }: Criteria, before: Progress, cancel: AbortSignal) {
  if (start === 'live') return searchLive(search, before, cancel);
  if (!isBackward(start)) return searchOn(search, before, bound, cancel);
  return searchBack(search, before, { bound, now: Math.round(now()), ask: (input) => call('SearchRecords', input, cancel) });
}

/** When the search with this key first asked the server. */
export type Beginning = { key: string; at: number };

/** Only the first call of a live view asks for the latest position. A later one would skip the records in between. */
function resumable(search: SearchInput, key: string, beginning: RefObject<Beginning | null>): SearchInput {
  if (beginning.current?.key === key) return search.From === 'Latest' ? { ...search, From: beginning.current.at } : search;
  beginning.current = { key, at: Math.floor(now()) };
  return search;
}

/** Searches for `criteria`, and again from the start when they or `attempt` change. */
export function useSearch(
  stream: StreamDetails,
  criteria: Criteria,
  attempt: number,
  beginning: RefObject<Beginning | null>,
): RunningSearch {
  const key = JSON.stringify([stream.StreamName, criteria, attempt]);
  // A purge or a deletion, also by someone else, removes what the search has found.
  const queryKey = ['search', key, stream.CreatedAt, stream.PurgedAt];
  const { data, fetchStatus, refetch } = useQuery({
    queryKey,
    staleTime: Infinity,
    structuralSharing: false,
    queryFn: async ({ signal }) => {
      let state = queryClient.getQueryData<State>(queryKey) ?? { progress: NOTHING, failure: null, startedAt: now() };
      const show = (change: Partial<State>) => {
        state = { ...state, ...change };
        if (!signal.aborted) queryClient.setQueryData(queryKey, state);
      };
      const search = resumable(searchOf(stream.StreamName, criteria), key, beginning);
      try {
        for await (const progress of stepsOf(search, criteria, state.progress, signal)) {
          show({ progress, failure: null });
        }
      } catch (error) {
        show({ failure: messageOf(error) });
        if (!isRefusal(error)) throw error;
      }
      return state;
    },
  });
  return {
    ...(data ?? { progress: NOTHING, failure: null, startedAt: now() }),
    isRunning: fetchStatus !== 'idle',
    goOn: () => void refetch(),
    stop: () => void queryClient.cancelQueries({ queryKey }),
  };
}
