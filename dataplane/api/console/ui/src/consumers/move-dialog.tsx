/** Asks from where a consumer continues. */

import { useState } from 'preact/hooks';
import { now } from '../api/client';
import { Dialog } from '../components/dialog';
import { TimeInput } from '../components/time-input';

export type Position = 'TrimHorizon' | 'Latest' | number;

type Props = { name: string; note?: string; onMove: (position: Position) => Promise<unknown>; onClose: () => void };

export function MoveDialog({ name, note, onMove, onClose }: Props) {
  const [kind, setKind] = useState<'time' | 'TrimHorizon' | 'Latest'>('time');
  const [at, setAt] = useState(now() - 3600_000);
  const option = (value: typeof kind, title: string, consequence: string) => (
    <label class="option">
      <input type="radio" name="position" checked={kind === value} onChange={() => setKind(value)} />
      <span>
        {title} <small>{consequence}</small>
      </span>
    </label>
  );
  return (
    <Dialog title={`Reset ${name}`} action="Reset" onClose={onClose} onConfirm={() => onMove(kind === 'time' ? at : kind)}>
      <fieldset>
        <legend class="muted">Resume</legend>
        {option('time', 'from a time', 'Later records are processed, also for a second time. Earlier ones are skipped.')}
        {kind === 'time' && <TimeInput at={at} onChange={setAt} />}
        {option('TrimHorizon', 'from the oldest record', 'All records of the stream are processed again.')}
        {option('Latest', 'with new records only', 'Records that were not processed yet are skipped.')}
      </fieldset>
      {note && <p class="text-Warning">{note}</p>}
    </Dialog>
  );
}
