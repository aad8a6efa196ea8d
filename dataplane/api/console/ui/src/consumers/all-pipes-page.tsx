/** All pipes: those that need someone come first. */

import { useState } from 'preact/hooks';
import { session } from '../api/client';
import { usePolled } from '../api/poll';
import type { Level, Pipe } from '../api/types';
import { ErrorNotice } from '../components/error-notice';
import { Heading } from '../components/heading';
import { count } from '../format';
import { CreateButton } from '../manage/buttons';
import { may } from '../stream/stream-frame';
import { PipeCard } from './pipe-card';

/** Each asks for the rights on its stream. */
const FIRST = 50;

const RANK: Record<Level, number> = { Error: 0, Warning: 1, Ok: 2 };

export function AllPipesPage() {
  const { data, error, refresh } = usePolled('ListPipes', {}, 3);
  const [isComplete, setComplete] = useState(false);
  const worstFirst = [...(data?.Pipes ?? [])].sort(
    (a, b) => RANK[a.Level] - RANK[b.Level] || (b.Lag?.Seconds ?? 0) - (a.Lag?.Seconds ?? 0),
  );
  return (
    <>
      <Heading title="Pipes">
        <span class="end">
          <CreateButton kind="Pipe" />
        </span>
      </Heading>
      {error && <ErrorNotice error={error} />}
      {data?.Pipes.length === 0 && (
        <p class="empty">
          There is no pipe{session.value?.IsLimited && ' that you may see'}. A pipe sends the records of a stream to a function, a
          database or another target.
        </p>
      )}
      <div class="column">
        {worstFirst.slice(0, isComplete ? undefined : FIRST).map((pipe) => (
          <PipeWithRights key={pipe.PipeName} pipe={pipe} onChange={refresh} />
        ))}
      </div>
      {!isComplete && worstFirst.length > FIRST && (
        <button type="button" class="button quiet" onClick={() => setComplete(true)}>
          Show all {count(worstFirst.length)}
        </button>
      )}
    </>
  );
}

/** The rights belong to the stream. */
function PipeWithRights({ pipe, onChange }: { pipe: Pipe; onChange: () => void }) {
  const { data: stream } = usePolled('DescribeStreamStatus', { StreamName: pipe.StreamName }, 0);
  return (
    <PipeCard
      pipe={pipe}
      isWithStream
      mayRead={stream !== null && may(stream, 'GetRecords')}
      mayUpdate={stream !== null && may(stream, 'UpdatePipe')}
      onChange={onChange}
    />
  );
}
