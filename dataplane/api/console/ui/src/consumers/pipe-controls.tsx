/** Pauses, continues and moves a pipe, and skips the record that its target refuses. */

import { useEffect, useState } from 'preact/hooks';
import { call, now } from '../api/client';
import type { Pipe, RecordId, UpdatePipeInput } from '../api/types';
import { Dialog } from '../components/dialog';
import { clock } from '../format';
import { BlockedRecord } from './blocked-record';
import { MoveDialog, type Position } from './move-dialog';

/** A pipe starts at a time, so that it leaves out the same records after a restart. */
function startOf(position: Position): string {
  if (position === 'TrimHorizon') return position;
  return new Date(position === 'Latest' ? now() : position).toISOString();
}

/** A worker reads its orders within this time. */
const ORDER_MS = 10_000;

const isSame = (one: RecordId, other: RecordId | null): boolean =>
  one.ShardId === other?.ShardId && one.SequenceNumber === other.SequenceNumber;

function fateOf({ DeadLetters: letters }: Pipe): string {
  if (letters?.Stream) return `It goes to the dead-letter stream ${letters.Stream}.`;
  return letters?.Bucket ? `It goes to the dead-letter bucket ${letters.Bucket}.` : 'It is discarded, and stays in the stream.';
}

export function SkipRecord({ pipe, blocked, mayRead }: { pipe: Pipe; blocked: RecordId; mayRead: boolean }) {
  // The status names one blocked shard, and can turn to another while the dialog is open.
  const [chosen, setChosen] = useState<RecordId | null>(null);
  const [skipped, setSkipped] = useState<RecordId | null>(null);
  const isRequested = isSame(blocked, skipped);
  // A pipe whose dead letter fails waits at the same record, and takes a second skip.
  useEffect(() => setSkipped(null), [pipe.State]);
  return (
    <div class="row">
      <button type="button" class="button primary" disabled={isRequested} onClick={() => setChosen(blocked)}>
        {isRequested ? 'Skipping…' : 'Skip this record'}
      </button>
      <span class="muted">
        {isRequested ? 'The pipe does this within ten seconds.' : 'or correct the cause: the pipe tries again by itself'}
      </span>
      {chosen && (
        <Dialog
          title={`Skip this record of ${pipe.StreamName}?`}
          action="Skip"
          isWide
          onClose={() => setChosen(null)}
          onConfirm={() => call('UpdatePipe', { PipeName: pipe.PipeName, SkipRecord: chosen }).then(() => setSkipped(chosen))}
        >
          <BlockedRecord stream={pipe.StreamName} blocked={chosen} mayRead={mayRead} />
          <p>
            {pipe.PipeName} resumes with the next record, and does not deliver this one to its target ({pipe.Target}). {fateOf(pipe)}
          </p>
          {!isSame(blocked, chosen) && <p class="text-Warning">The pipe now reports another record. That one is not skipped.</p>}
        </Dialog>
      )}
    </div>
  );
}

export function PipeControls({ pipe }: { pipe: Pipe }) {
  const [dialog, setDialog] = useState<'move' | 'pause' | 'resume' | null>(null);
  const [movedAt, setMovedAt] = useState<number | null>(null);
  useEffect(() => {
    const timer = window.setTimeout(() => setMovedAt(null), ORDER_MS);
    return () => window.clearTimeout(timer);
  }, [movedAt]);
  const update = (change: Omit<UpdatePipeInput, 'PipeName'>) => call('UpdatePipe', { PipeName: pipe.PipeName, ...change });
  const move = (position: Position) => update({ Start: startOf(position) }).then(() => setMovedAt(now()));
  // `IsPaused` is the order, and the phase is what the worker has done.
  const isPausing = pipe.IsPaused && pipe.Phase !== null && pipe.Phase !== 'Paused' && pipe.Phase !== 'NotRunning';
  const close = () => setDialog(null);
  return (
    <span class="row">
      <span role="status" class="muted">
        {movedAt !== null ? `Reset at ${clock(movedAt)}. The pipe follows within ten seconds.` : isPausing && 'Pausing…'}
      </span>
      <button type="button" class="button quiet" onClick={() => setDialog(pipe.IsPaused ? 'resume' : 'pause')}>
        {pipe.IsPaused ? 'Resume' : 'Pause'}
      </button>
      {/* A pipe that stands by follows the other site, and would forget a reset. */}
      {!pipe.IsStandby && (
        <button type="button" class="button quiet" onClick={() => setDialog('move')}>
          Reset
        </button>
      )}
      {dialog === 'resume' && (
        <Dialog
          title={`Resume ${pipe.PipeName}?`}
          action="Resume"
          onClose={close}
          onConfirm={() => update({ IsPaused: false })}
        >
          <p>Its target receives the records that waited since the pause.</p>
        </Dialog>
      )}
      {dialog === 'pause' && (
        <Dialog title={`Pause ${pipe.PipeName}?`} action="Pause" onClose={close} onConfirm={() => update({ IsPaused: true })}>
          <p>Its target receives no records until you resume it. They wait in the stream until they expire.</p>
        </Dialog>
      )}
      {dialog === 'move' && <MoveDialog name={pipe.PipeName} onClose={close} onMove={move} />}
    </span>
  );
}
