import { useEffect, useRef, useState } from 'preact/hooks';
import { type Criteria, hasFilter, searchOf } from './criteria';
import { type Activity, NOTHING, type Progress, searchLive, searchNewest, searchOn } from './search';

export type RunningSearch = {
  progress: Progress;
  isRunning: boolean;
  failure: string | null;
  goOn: () => void;
  stop: () => void;
};

/** Searches for `criteria`, and again from the start when they or `attempt` change. */
export function useSearch(stream: string, criteria: Criteria, activity: Activity, attempt: number): RunningSearch {
  const [progress, setProgress] = useState(NOTHING);
  const [isRunning, setRunning] = useState(true);
  const [failure, setFailure] = useState<string | null>(null);
  const cancel = useRef(new AbortController());

  const run = async (before: Progress) => {
    cancel.current.abort();
    const current = new AbortController();
    cancel.current = current;
    const search = searchOf(stream, criteria);
    const isNewest = criteria.start === 'newest' && !hasFilter(criteria);
    const steps = isNewest
      ? searchNewest(search, activity, current.signal)
      : criteria.start === 'live'
        ? searchLive(search, current.signal)
        : searchOn(search, before, criteria.bound, current.signal);
    setProgress(before);
    setFailure(null);
    setRunning(true);
    try {
      for await (const next of steps) {
        if (current.signal.aborted) return;
        setProgress(next);
      }
    } catch (error) {
      if (current.signal.aborted) return;
      setFailure(error instanceof Error ? error.message : String(error));
    }
    setRunning(false);
  };

  useEffect(() => {
    void run(NOTHING);
    return () => cancel.current.abort();
  }, [stream, JSON.stringify(criteria), attempt]);

  return {
    progress,
    isRunning,
    failure,
    goOn: () => void run(progress),
    stop: () => {
      cancel.current.abort();
      setRunning(false);
    },
  };
}
