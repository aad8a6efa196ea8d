/** The dead letters of a queue. The API cannot list them: the page receives them, and makes them visible when it closes. */

import { call, messageOf } from '../api/client';
import type { QueueRecord } from '../api/operations';
import type { QueueStatus } from '../api/types';
import { plural } from '../format';
import { excerptOf, sizeOf } from '../records/content';
import type { Letter, Page, Reading, Report, Source, Task, Verb } from './source';

/** How long dead letters stay in flight if the browser is closed. */
const VISIBILITY_SECONDS = 120;
const BATCH_MAX = 10;
/** Batches in flight at a time. A browser has six connections to a server, and the page needs some for its status. */
const LANES = 4;
/** "All" ends when it has received nothing to replay or discard for this long. */
const IDLE_MAX_MS = 5000;

const OPERATIONS = { Replay: 'RestoreDeadLetterQueueRecords', Discard: 'AcknowledgeDeadLetterQueueRecords' } as const;
const DONE: Record<Verb, string> = { Replay: 'Replayed', Discard: 'Discarded' };

export function queueSource(queue: QueueStatus): Source {
  return {
    name: queue.QueueName,
    count: queue.Backlog?.DeadLetters ?? null,
    mayHaveUncounted: false,
    verbs: (['Replay', 'Discard'] as const).filter((verb) => queue.Allowed.includes(OPERATIONS[verb])),
    timeTitle: 'Arrived',
    note: 'Looking counts as a receive. Other callers do not get these dead letters until you close them, for at most two minutes.',
    consequences: {
      Replay: 'The queue delivers the records to its workers again. Their receive counts start at 1.',
      Discard: 'The workers never receive these records. You cannot undo this.',
    },
    replayWarning: null,
    isStoppable: true,
    open: () => new QueueReading(queue.QueueARN),
  };
}

const letterOf = (record: QueueRecord): Letter => ({
  id: record.RecordId,
  at: record.ApproximateArrivalTimestamp * 1000,
  // A queue does not learn why a worker has failed. `ReceiveCount` includes each look at the dead letter.
  error: 'Not acknowledged within the limit of receives',
  recordCount: 1,
  records: [
    {
      partitionKey: record.PartitionKey ?? null,
      size: sizeOf(record.Data),
      raw: excerptOf(record.Data),
      decoded: record.Decoded ?? null,
    },
  ],
});

/** Runs `step` in several lanes until it returns false in each. After a failure, it waits for the other lanes and then fails. */
async function inLanes(step: () => Promise<boolean>): Promise<void> {
  const failures: unknown[] = [];
  const lane = () =>
    new Promise<void>((resolve) => {
      const run = () =>
        void step()
          .catch((failure) => void failures.push(failure))
          .then((hasMore) => (hasMore && failures.length === 0 ? run() : resolve()));
      run();
    });
  await Promise.all(Array.from({ length: LANES }, lane));
  if (failures.length > 0) throw failures[0];
}

/** Calls `work` with each batch of `items`. No batch begins after `cancel`. */
function inBatches<Item>(items: Item[], work: (batch: Item[]) => Promise<unknown>, cancel: AbortSignal): Promise<void> {
  const waiting = [...items];
  return inLanes(async () => {
    if (waiting.length > 0) await work(waiting.splice(0, BATCH_MAX));
    return waiting.length > 0 && !cancel.aborted;
  });
}

class QueueReading implements Reading {
  /** The newest receipt handle of each dead letter that this page has in flight, by record ID. */
  private readonly handles = new Map<string, string>();
  private isClosed = false;

  constructor(private readonly arn: string) {}

  async next(): Promise<Page> {
    const records = await this.receive();
    return { letters: records.map(letterOf), hasMore: records.length > 0 };
  }

  async perform({ verb, choice, cancel, onProgress }: Task): Promise<Report> {
    let done = 0;
    const text = () => `${DONE[verb]} ${plural(done, 'dead letter')}`;
    const settle = async (ids: string[]) => {
      const entries = ids.map((id) => ({ ReceiptHandle: this.handles.get(id) ?? '' }));
      const { Failed: failed } = await call(OPERATIONS[verb], { QueueARN: this.arn, Entries: entries });
      const settled = ids.filter((id) => !failed.some((entry) => entry.ReceiptHandle === this.handles.get(id)));
      for (const id of settled) this.handles.delete(id);
      done += settled.length;
      onProgress(`${text()} so far. Keep this page open.`);
      if (failed[0]) throw new Error(failed[0].ErrorMessage ?? failed[0].ErrorCode);
    };
    try {
      await (choice === 'all' ? this.settleAll(settle, cancel) : inBatches(choice, settle, cancel));
    } catch (failure) {
      throw new Error(`${text()}, and then failed: ${messageOf(failure)}`, { cause: failure });
    }
    const note = choice === 'all' && this.handles.size > 0 ? ' Those that failed meanwhile stay.' : '';
    return { text: `${text()}${cancel.aborted ? ', and stopped' : ''}.${note}`, isComplete: choice !== 'all' && !cancel.aborted };
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.release();
  }

  /** The call is never cancelled: its records would stay in flight. */
  private async receive(): Promise<QueueRecord[]> {
    const input = { QueueARN: this.arn, WaitTimeSeconds: 1, VisibilityTimeoutSeconds: VISIBILITY_SECONDS };
    const { QueueRecords: records } = await call('ReceiveDeadLetterQueueRecords', input);
    for (const record of records) this.handles.set(record.RecordId, record.ReceiptHandle);
    if (!this.isClosed) return records;
    await this.release();
    return [];
  }

  /** If this fails, the visibility timeout has the same effect later. */
  private async release(): Promise<void> {
    const entries = [...this.handles.values()].map((handle) => ({ ReceiptHandle: handle, VisibilityTimeoutSeconds: 0 }));
    this.handles.clear();
    // All calls begin at once, because a page that is closing gets no further turn.
    const batches = Array.from({ length: Math.ceil(entries.length / BATCH_MAX) }, () => entries.splice(0, BATCH_MAX));
    await Promise.allSettled(
      batches.map((batch) => call('UpdateDeadLetterQueueRecordsVisibility', { QueueARN: this.arn, Entries: batch })),
    );
  }

  /** It always ends, because it takes only the dead letters that existed at its start, and each of them only once. */
  private async settleAll(settle: (ids: string[]) => Promise<void>, cancel: AbortSignal): Promise<void> {
    // The start is the server's time of the first receive, in seconds.
    let started: number | undefined;
    const taken = new Set<string>();
    // The handles of the shown letters may be outdated, so the letters are received again.
    await this.release();
    let lastProgress = performance.now();
    await inLanes(async () => {
      const records = await this.receive();
      const ids: string[] = [];
      for (const record of records) {
        started ??= record.AnabranchRequestedAt;
        // A dead letter without a time became one after its first receive.
        if ((record.AnabranchDeadSince ?? record.FirstReceiveTimestamp) > started || taken.has(record.RecordId)) continue;
        taken.add(record.RecordId);
        ids.push(record.RecordId);
      }
      if (ids.length > 0) {
        await settle(ids);
        lastProgress = performance.now();
      }
      return records.length > 0 && !cancel.aborted && performance.now() - lastProgress < IDLE_MAX_MS;
    });
  }
}
