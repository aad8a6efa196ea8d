/** Shows and restores dead letters. The API cannot list them: the page receives them, and makes them visible when it closes. */

import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { call } from '../api/client';
import type { Queue, QueueRecord } from '../api/types';
import { Dialog, Failure } from '../components/dialog';
import { Time } from '../components/time';
import { bytes, plural } from '../format';
import { decode, hexDump } from '../records/content';

/** How long dead letters stay in flight if the browser is closed. */
const VISIBILITY_SECONDS = 120;
const BATCH_MAX = 10;
const TEXT_MAX = 65_536;

/** If it fails, the visibility timeout has the same effect later. */
async function release(arn: string, records: QueueRecord[]): Promise<void> {
  const entries = records.map(({ ReceiptHandle }) => ({ ReceiptHandle, VisibilityTimeoutSeconds: 0 }));
  const calls: Promise<unknown>[] = [];
  for (let start = 0; start < entries.length; start += BATCH_MAX) {
    const input = { QueueARN: arn, Entries: entries.slice(start, start + BATCH_MAX) };
    calls.push(call('UpdateDeadLetterQueueRecordsVisibility', input));
  }
  await Promise.allSettled(calls);
}

type Props = { queue: Queue; hasAny: boolean; onChange: () => void };

export function DeadLetters({ queue, hasAny, onChange }: Props) {
  const [isOpen, setOpen] = useState(false);
  if (!isOpen && !hasAny) return null;
  return (
    <div class="dead-letters">
      <div class="row">
        <button type="button" class="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Close dead letters' : 'Show dead letters'}
        </button>
        <span class="muted">
          Looking counts as a receive. Other callers do not get these dead letters until you close them, for at most two minutes.
        </span>
      </div>
      {isOpen && <Received queue={queue} onChange={onChange} />}
    </div>
  );
}

function Received({ queue, onChange }: Omit<Props, 'hasAny'>) {
  const { QueueARN: arn } = queue;
  const [records, setRecords] = useState<QueueRecord[]>([]);
  const [status, setStatus] = useState('');
  const [failure, setFailure] = useState<string | null>(null);
  const [isBusy, setBusy] = useState(true);
  const [chosen, setChosen] = useState<QueueRecord | null>(null);
  // Null after the list is closed.
  const inFlight = useRef<Map<string, QueueRecord> | null>(new Map());
  const show = () => setRecords([...(inFlight.current?.values() ?? [])]);

  const receive = async () => {
    setBusy(true);
    setFailure(null);
    try {
      const input = { QueueARN: arn, WaitTimeSeconds: 1, VisibilityTimeoutSeconds: VISIBILITY_SECONDS };
      const { QueueRecords: received } = await call('ReceiveDeadLetterQueueRecords', input);
      if (!inFlight.current) return release(arn, received);
      for (const record of received) inFlight.current.set(record.RecordId, record);
      show();
      setStatus(received.length === 0 ? 'No further dead letter is visible.' : `Received ${plural(received.length, 'dead letter')}.`);
    } catch (error) {
      setFailure(error instanceof Error ? error.message : String(error));
    }
    setBusy(false);
  };
  useEffect(() => {
    void receive();
    return () => {
      void release(arn, [...(inFlight.current?.values() ?? [])]);
      inFlight.current = null;
    };
  }, []);

  const restore = async ({ ReceiptHandle, RecordId }: QueueRecord) => {
    const { Failed } = await call('RestoreDeadLetterQueueRecords', { QueueARN: arn, Entries: [{ ReceiptHandle }] });
    if (Failed[0]) throw new Error(Failed[0].ErrorMessage ?? Failed[0].ErrorCode);
    inFlight.current?.delete(RecordId);
    show();
    setStatus('The record is restored.');
    onChange();
  };
  const mayRestore = queue.Allowed.includes('RestoreDeadLetterQueueRecords');
  return (
    <>
      {records.map((record) => (
        <DeadLetter key={record.RecordId} record={record} onRestore={mayRestore ? () => setChosen(record) : null} />
      ))}
      {failure && <Failure message={failure} />}
      <div class="row">
        <button type="button" class="button quiet" disabled={isBusy} onClick={receive}>
          Show more
        </button>
        <span role="status" class="muted">
          {status}
        </span>
      </div>
      {chosen && (
        <Dialog title="Restore this record?" action="Restore" onClose={() => setChosen(null)} onConfirm={() => restore(chosen)}>
          <p>{queue.QueueName} delivers it to its workers again. Its receive count starts at 1.</p>
        </Dialog>
      )}
    </>
  );
}

function DeadLetter({ record, onRestore }: { record: QueueRecord; onRestore: (() => void) | null }) {
  const content = useMemo(() => decode(record.Data), [record.Data]);
  const { text } = content;
  return (
    <article class="dead-letter" aria-label={`Record ${record.RecordId}`}>
      <div class="row">
        {record.PartitionKey !== undefined && <span class="key">{record.PartitionKey}</span>}
        <span class="muted">
          arrived <Time at={record.ApproximateArrivalTimestamp * 1000} /> · {plural(record.ReceiveCount, 'receive')} ·{' '}
          {bytes(content.bytes.length)}
        </span>
        {onRestore && (
          <button type="button" class="button end" onClick={onRestore}>
            Restore
          </button>
        )}
      </div>
      <div class="code" tabIndex={0} role="region" aria-label={`Data of record ${record.RecordId}`}>
        <pre>{text === null ? hexDump(content.bytes) : text.length > TEXT_MAX ? `${text.slice(0, TEXT_MAX)}…` : text}</pre>
      </div>
    </article>
  );
}
