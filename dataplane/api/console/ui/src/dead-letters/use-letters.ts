/** Reads dead letters page by page, and replays or discards them. One thing runs at a time. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { Unreachable, isMissing, isRefusal, messageOf } from '../api/client';
import type { Choice, Letter, Reading, Source, Verb } from './source';

const PAGE = 50;
/** Each report draws the list again, which takes longer than a batch of a queue. */
const PROGRESS_INTERVAL_MS = 500;
/** The pause before the list is read again, while the server does not answer or the place of the letters is missing. */
const RETRY_MS = 1000;

type State = {
  letters: Letter[];
  hasMore: boolean;
  /** What runs now. */
  activity: 'Read' | Verb | null;
  /** The progress or the result of the latest verb. */
  report: string;
  failure: string | null;
};

const FIRST: State = { letters: [], hasMore: true, activity: 'Read', report: '', failure: null };

class Letters {
  private state = FIRST;
  private reading: Reading;
  private readonly closed = new AbortController();
  private task = new AbortController();
  private retry: number | undefined;

  constructor(
    private readonly open: () => Reading,
    private readonly onState: (state: State) => void,
  ) {
    this.reading = open();
  }

  async showMore(onRead?: () => void): Promise<void> {
    this.set({ activity: 'Read' });
    try {
      await this.readUpTo(this.state.letters.length + PAGE);
      onRead?.();
      this.set({ activity: null });
    } catch (failure) {
      this.set({ activity: null, failure: messageOf(failure) });
      const mayPass = failure instanceof Unreachable || isMissing(failure);
      if (mayPass) this.retry = window.setTimeout(() => this.showMore(() => this.forgetFailure()), RETRY_MS);
    }
  }

  async refresh(): Promise<void> {
    this.set({ activity: 'Read', letters: [], hasMore: true });
    await this.reading.close();
    this.reading = this.open();
    await this.showMore();
  }

  async perform(verb: Verb, choice: Choice): Promise<void> {
    this.task = new AbortController();
    this.set({ activity: verb, report: verb === 'Replay' ? 'Replaying…' : 'Discarding…', failure: null });
    let left: Letter[] = [];
    let reportedAt = -Infinity;
    const onProgress = (report: string) => {
      if (performance.now() - reportedAt < PROGRESS_INTERVAL_MS) return;
      reportedAt = performance.now();
      this.set({ report });
    };
    try {
      const { text, isComplete } = await this.reading.perform({ verb, choice, cancel: this.task.signal, onProgress });
      this.set({ report: text });
      if (isComplete && choice !== 'all') left = this.state.letters.filter((letter) => !choice.includes(letter.id));
    } catch (failure) {
      const outcome = isRefusal(failure) ? 'refused' : 'not confirmed';
      this.set({ report: `The ${verb.toLowerCase()} was ${outcome}.`, failure: messageOf(failure) });
    }
    if (left.length > 0 && !this.closed.signal.aborted) this.set({ activity: null, letters: left });
    else void this.refresh();
  }

  forgetFailure(): void {
    this.set({ failure: null });
  }

  stop(): void {
    this.task.abort();
  }

  close(): void {
    this.closed.abort();
    this.stop();
    this.release();
  }

  release(): void {
    // A batch that is on its way must not be replayed and released at the same time, so a verb closes the reading itself.
    if (this.state.activity === null || this.state.activity === 'Read') void this.reading.close();
  }

  private async readUpTo(wanted: number): Promise<void> {
    if (this.closed.signal.aborted) return;
    const { letters, hasMore } = await this.reading.next(this.closed.signal);
    // A queue returns a letter again after its visibility timeout.
    const byId = new Map([...this.state.letters, ...letters].map((letter) => [letter.id, letter]));
    this.set({ letters: [...byId.values()], hasMore });
    if (hasMore && byId.size < wanted) await this.readUpTo(wanted);
  }

  private set(change: Partial<State>): void {
    if (change.activity) window.clearTimeout(this.retry);
    this.state = { ...this.state, ...change };
    if (!this.closed.signal.aborted) this.onState(this.state);
  }
}

export function useLetters(source: Source) {
  const [state, setState] = useState(FIRST);
  const latest = useRef(source);
  latest.current = source;
  const [list] = useState(() => new Letters(() => latest.current.open(), setState));
  useEffect(() => {
    void list.showMore();
    // A reload must not leave the letters of a queue in flight.
    const release = () => list.release();
    window.addEventListener('pagehide', release);
    return () => {
      window.removeEventListener('pagehide', release);
      list.close();
    };
  }, [list]);
  // A list that is empty, or shows letters that are gone, is read again once for each new count. Counted letters may be invisible,
  // so the count alone is no reason.
  const seenCount = useRef(source.count);
  useEffect(() => {
    if (state.activity !== null || seenCount.current === source.count) return;
    seenCount.current = source.count;
    const shown = state.letters.length;
    if (source.count !== null && (shown === 0 ? source.count > 0 : source.count < shown)) void list.refresh();
  }, [list, state, source.count]);
  return { ...state, list };
}
