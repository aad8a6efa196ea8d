/** What the list of dead letters needs from a pipe or a queue. */

import type { Excerpt } from '../api/types';

/** The command line has the same verbs. */
export type Verb = 'Replay' | 'Discard';

export type OriginalRecord = {
  partitionKey: string | null;
  /** The size of the raw data in bytes. */
  size: number;
  raw: Excerpt;
  /** Null if the data is neither aggregated nor compressed. */
  decoded: Excerpt | null;
};

export type Letter = {
  id: string;
  at: number;
  error: string;
  /** A letter of a pipe can stand for a batch. `records` has the first of them, or none if the pipe stores no payload. */
  recordCount: number;
  records: OriginalRecord[];
};

/** A page can be empty although more letters follow. */
export type Page = { letters: Letter[]; hasMore: boolean };

export type Choice = string[] | 'all';

export type Task = { verb: Verb; choice: Choice; cancel: AbortSignal; onProgress: (text: string) => void };

/** `isComplete` says that exactly the chosen letters have left the list. */
export type Report = { text: string; isComplete: boolean };

/** One pass through the dead letters, from the oldest. */
export type Reading = {
  next: (cancel: AbortSignal) => Promise<Page>;
  perform: (task: Task) => Promise<Report>;
  /** Never fails. */
  close: () => Promise<void>;
};

export type Source = {
  name: string;
  /** As the status has it. Null if it is unknown. */
  count: number | null;
  /** Whether there can be more dead letters than `count`. */
  mayHaveUncounted: boolean;
  /** The verbs that the user may use. */
  verbs: Verb[];
  /** What `Letter.at` is the time of. */
  timeTitle: string;
  /** Stands beside the button that opens the list. */
  note: string;
  /** Sentences for the question before each verb. */
  consequences: Record<Verb, string>;
  /** Stands out in the question before a replay. */
  replayWarning: string | null;
  /** Whether the browser goes through all letters itself, so that the user can stop it. */
  isStoppable: boolean;
  open: () => Reading;
};
