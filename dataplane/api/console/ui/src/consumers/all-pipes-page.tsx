/** All pipes: those that need someone come first. */

import { useState } from 'preact/hooks';
import { isMissing, session } from '../api/client';
import { usePolled } from '../api/queries';
import type { Level, Pipe } from '../api/types';
import { DataNotice } from '../components/data-notice';
import { Heading } from '../components/heading';
import { count } from '../format';
import { CreateButton } from '../manage/buttons';
import { may } from '../stream/stream-frame';
import { PipeCard } from './pipe-card';

/** Each asks for the rights on its stream. */
const FIRST = 50;

const RANK: Record<Level, number> = { Error: 0, Warning: 1, Ok: 2 };

export function AllPipesPage() {
  const { data, error } = usePolled('ListPipes', {}, 3);
  const [isComplete, setComplete] = useState(false);
  const worstFirst = [...(data?.Pipes ?? [])].sort(
    (a, b) => RANK[a.Level] - RANK[b.Level] || (b.Lag?.Seconds ?? 0) - (a.Lag?.Seconds ?? 0),
  );
  return (
    <>
      <Heading title="Pipes">
        <span class="end">
          <CreateButton kind="Pipe" isAllowed={session.value?.MayUpdatePipes} />
        </span>
      </Heading>
      <DataNotice data={data} error={error} />
      {data?.Pipes.length === 0 && (
        <p class="empty">
          There is no pipe{session.value?.IsLimited && ' that you may see'}. A pipe sends the records of a stream to a function, a
          database or another target.
        </p>
      )}
      <div class="column">
        {worstFirst.slice(0, isComplete ? undefined : FIRST).map((pipe) => (
          <PipeWithRights key={pipe.PipeName} pipe={pipe} />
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

/** The permissions belong to the stream. A pipe without its stream can still be edited and deleted. */
function PipeWithRights({ pipe }: { pipe: Pipe }) {
  const { data: stream, error } = usePolled('DescribeStreamStatus', { StreamName: pipe.StreamName }, pipe.Level === 'Ok' ? 60 : 5);
  const lacksStream = isMissing(error);
  return (
    <PipeCard
      pipe={pipe}
      isWithStream
      lacksStream={lacksStream}
      mayRead={stream !== null && may(stream, 'GetRecords')}
      mayUpdate={stream === null ? lacksStream && !!session.value?.MayUpdatePipes : may(stream, 'UpdatePipe')}
    />
  );
}
