/** Who reads a stream, slowest first. */

import type { Consumer, Pipe, StreamDetails } from '../api/types';
import { CreateButton } from '../manage/buttons';
import { StreamFrame, may } from '../stream/stream-frame';
import { ConsumerCard } from './consumer-card';
import { PipeCard } from './pipe-card';

export function ConsumersPage({ stream }: { stream: string }) {
  return (
    <StreamFrame name={stream} screen="consumers">
      {(details) => (
        <>
          <div class="tab-action">
            <CreateButton kind="Pipe" stream={stream} isAllowed={may(details, 'UpdatePipe')} />
          </div>
          <Consumers stream={details} />
        </>
      )}
    </StreamFrame>
  );
}

type Reader = { name: string; consumer?: Consumer; pipe?: Pipe };

/** Pipes are consumers too: each reader is listed once. */
function readersOf(stream: StreamDetails): Reader[] {
  const pipes = stream.Pipes.map((pipe) => ({
    name: pipe.PipeName,
    pipe,
    consumer: stream.Consumers.find((it) => it.Kind === 'Pipe' && it.ConsumerName === pipe.PipeName),
  }));
  const others = stream.Consumers.filter((it) => !pipes.some((pipe) => pipe.consumer === it)).map((consumer) => ({
    name: consumer.ConsumerName,
    consumer,
  }));
  const rank = ({ pipe, consumer }: Reader) => [pipe?.Level === 'Error' ? 1 : 0, (pipe ?? consumer)?.Lag?.Seconds ?? 0] as const;
  return [...pipes, ...others].sort((a, b) => rank(b)[0] - rank(a)[0] || rank(b)[1] - rank(a)[1] || (a.name < b.name ? -1 : 1));
}

function Consumers({ stream }: { stream: StreamDetails }) {
  const readers = readersOf(stream);
  if (!stream.Allowed.includes('ListStreamConsumers')) return <p class="notice">You may not see the consumers of this stream.</p>;
  if (readers.length === 0) {
    return <p class="empty">No consumer is known. Those that only poll, without a lease table on this server, are not listed.</p>;
  }
  return (
    <div class="column">
      {readers.map(({ name, pipe, consumer }) =>
        pipe ? (
          <PipeCard
            key={`pipe ${name}`}
            pipe={pipe}
            shards={consumer?.Shards ?? []}
            mayRead={may(stream, 'GetRecords')}
            mayUpdate={may(stream, 'UpdatePipe')}
          />
        ) : (
          consumer && (
            <ConsumerCard key={name} stream={stream.StreamName} consumer={consumer} mayMove={may(stream, 'ResetConsumer')} />
          )
        ),
      )}
    </div>
  );
}
