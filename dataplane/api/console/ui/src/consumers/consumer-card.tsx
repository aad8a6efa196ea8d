/** An application that reads a stream. */

import { useState } from 'preact/hooks';
import { call } from '../api/client';
import type { Consumer } from '../api/types';
import { isBehind, lowerBound } from '../components/lag';
import { isConflict } from '../components/role';
import { plural } from '../format';
import { MoveDialog } from './move-dialog';
import { ReaderCard } from './reader-card';

const KIND: Record<Consumer['Kind'], string> = {
  Application: 'Kinesis Client Library',
  FanOut: 'enhanced fan-out',
  Pipe: 'pipe',
};

type Props = { stream: string; consumer: Consumer; mayMove: boolean };

export function ConsumerCard({ stream, consumer, mayMove }: Props) {
  const { ConsumerName: name, Shards: shards, Lag: lag, Kind: kind } = consumer;
  const workers = new Set(shards.flatMap((shard) => shard.Owner ?? [])).size;
  const isSlow = isBehind(lowerBound(shards), consumer);
  return (
    <ReaderCard
      name={name}
      level={isSlow || isConflict(consumer.Role) ? 'Warning' : lag && 'Ok'}
      kind={workers > 0 ? `${KIND[kind]}, ${plural(workers, 'worker')}` : KIND[kind]}
      role={consumer.Role}
      lag={lag}
      stream={stream}
      shards={shards}
      isOpen={isSlow}
      actions={mayMove && kind === 'Application' && <MoveApplication stream={stream} name={name} isRunning={workers > 0} />}
    />
  );
}

function MoveApplication({ stream, name, isRunning }: { stream: string; name: string; isRunning: boolean }) {
  const [isOpen, setOpen] = useState(false);
  const [result, setResult] = useState('');
  return (
    <span class="row">
      <span role="status" class="muted">
        {result}
      </span>
      <button type="button" class="button quiet" onClick={() => setOpen(true)}>
        Reset
      </button>
      {isOpen && (
        <MoveDialog
          name={name}
          note={`Stop all workers of ${name} first, and start them afterwards.${isRunning ? ' Some of them seem to run.' : ''}`}
          onClose={() => setOpen(false)}
          onMove={async (position) => {
            const Position = typeof position === 'number' ? { Timestamp: position } : position;
            const { ShardCount } = await call('ResetConsumer', { ConsumerName: name, StreamName: stream, Position });
            setResult(`Reset in ${plural(ShardCount, 'shard')}. You can start the workers.`);
          }}
        />
      )}
    </span>
  );
}
