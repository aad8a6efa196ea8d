/** Keeps the answer of an operation current while a page shows it. */

import { MutationCache, QueryClient, useQuery } from '@tanstack/preact-query';
import { ApiError, call, isRefusal } from './client';
import type { Operations } from './operations';

const RETRY_MS = 2000;
/** A server that hangs counts as away, so that a page does not pass old data for current. */
const TIMEOUT_MS = 30_000;
/** A slow answer makes the interval longer, so that a page keeps the server busy for at most this share of the time. */
const MAX_SHARE_OF_TIME = 0.2;

const POLLED = { queryKey: ['polled'] };

/** Makes everything on the page ask again, after a change that may concern any of it. */
export function refreshAll(): void {
  // A call that is on its way may have been answered before the change.
  void queryClient.cancelQueries(POLLED).then(() => queryClient.invalidateQueries(POLLED));
}

export const queryClient = new QueryClient({
  // A change that has failed may have had an effect too.
  mutationCache: new MutationCache({ onSettled: refreshAll }),
  defaultOptions: {
    // The server is often on this machine, so it does not matter whether the browser is online. Nothing is kept for a later visit,
    // which would begin with old data, or with that of another user.
    queries: { networkMode: 'always', gcTime: 0, retry: true, retryDelay: RETRY_MS },
    mutations: { networkMode: 'always', gcTime: 0 },
  },
});

/** Without `data` and `error`, the first answer has not arrived. With both, the data is from before the error. */
export type Polled<Output> = { data: Output | null; error: ApiError | null };

/**
 * `seconds` is the interval. With 0, it asks again only after a change. `null` as input asks nothing.
 * `prepare.input` replaces the input of each call, for example with the current time. `prepare.key` names what it depends on.
 */
export function usePolled<Name extends keyof Operations>(
  operation: Name,
  input: Operations[Name][0] | null,
  seconds: number,
  prepare?: { key: unknown; input: () => Operations[Name][0] },
): Polled<Operations[Name][1]> {
  const { data: answer, failureReason: failure } = useQuery({
    queryKey: [...POLLED.queryKey, operation, input, prepare?.key],
    enabled: input !== null,
    queryFn: async ({ signal }): Promise<Polled<Operations[Name][1]> & { took: number }> => {
      const began = performance.now();
      const cancel = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
      try {
        return { data: await call(operation, prepare?.input() ?? input!, cancel), error: null, took: performance.now() - began };
      } catch (error) {
        // A refusal is an answer, and replaces the data: the object or the permission is gone.
        if (isRefusal(error)) return { data: null, error, took: 0 };
        throw error;
      }
    },
    refetchInterval: ({ state }) => seconds > 0 && Math.max(seconds * 1000, (state.data?.took ?? 0) / MAX_SHARE_OF_TIME),
  });
  // If the server is away, the bar on top says so.
  return { data: answer?.data ?? null, error: failure instanceof ApiError ? failure : (answer?.error ?? null) };
}
