/** The records of a stream: the newest, those that a search finds, or live. */

import type { RefObject } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { StreamDetails } from '../api/types';
import { Failure } from '../components/dialog';
import { Time } from '../components/time';
import { count, plural, shortShardId } from '../format';
import { StreamFrame, may } from '../stream/stream-frame';
import { type Criteria, hasFilter, isBackward, readCriteria, writeCriteria } from './criteria';
import { FirstRecord, PutRecord } from './put-record';
import { RecordTable } from './record-table';
import { SearchForm } from './search-form';
import { type Beginning, type RunningSearch, useSearch } from './use-search';

export function RecordsPage({ stream }: { stream: string }) {
  const [attempt, setAttempt] = useState(0);
  // It outlives the search, which starts again for a new stream of the same name.
  const beginning = useRef<Beginning | null>(null);
  const again = () => setAttempt((it) => it + 1);
  // A live view finds the record by itself.
  const showPut = () => readCriteria().start !== 'live' && again();
  return (
    <StreamFrame name={stream} screen="records">
      {(details) =>
        details.Status === 'CREATING' ? (
          <p class="empty">The stream is being created.</p>
        ) : (
          <>
            <div class="tab-action">{may(details, 'PutRecord') && <PutRecord stream={stream} onDone={showPut} />}</div>
            {may(details, 'GetRecords') ? (
              <Records stream={details} attempt={attempt} beginning={beginning} onSearch={again} />
            ) : (
              <p class="notice">You may not read the records of this stream.</p>
            )}
          </>
        )
      }
    </StreamFrame>
  );
}

type Props = { stream: StreamDetails; attempt: number; beginning: RefObject<Beginning | null>; onSearch: () => void };

function Records({ stream, attempt, beginning, onSearch }: Props) {
  const criteria = readCriteria();
  const search = useSearch(stream, criteria, attempt, beginning);
  const { records, isAtEnd } = search.progress;
  const isEmpty = isBrowsing(criteria) && criteria.shard === '' && isAtEnd && records.length === 0;
  return (
    <>
      <SearchForm
        criteria={criteria}
        shards={stream.Shards.map((shard) => shard.ShardId)}
        closedShards={stream.ClosedShards}
        onSearch={(next) => {
          writeCriteria(next);
          onSearch();
        }}
      />
      <Status search={search} criteria={criteria} />
      {isEmpty && may(stream, 'PutRecord') && <FirstRecord stream={stream.StreamName} onDone={onSearch} />}
      {records.length > 0 && (
        <RecordTable
          key={`${attempt} ${stream.PurgedAt} ${JSON.stringify(criteria)}`}
          stream={stream.StreamName}
          records={records}
          isComplete={!search.isRunning}
          isLive={criteria.start === 'live'}
        />
      )}
      {records.length > 0 && criteria.start !== 'live' && <GoOn search={search} />}
    </>
  );
}

/** Whether the page shows the newest records, and does not look for anything. */
const isBrowsing = (criteria: Criteria): boolean => criteria.start === 'newest' && !hasFilter(criteria);

function headline({ progress, isRunning, failure }: RunningSearch, criteria: Criteria): string {
  const { records, isAtEnd, cursor } = progress;
  if (failure !== null) return isRunning ? 'Interrupted, and trying again' : 'Failed';
  if (criteria.start === 'live') {
    if (!isRunning) return 'Stopped';
    return cursor === null ? 'Starting…' : 'New records appear here';
  }
  if (isBrowsing(criteria) && records.length > 0) return 'Newest records';
  if (isRunning) return isBrowsing(criteria) ? 'Loading…' : 'Searching';
  if (records.length > 0) return `Found ${plural(records.length, 'record')}`;
  if (!isAtEnd) return 'Nothing found yet';
  if (!isBrowsing(criteria)) return 'Nothing found';
  return criteria.shard === '' ? 'The stream has no records' : `Shard ${shortShardId(criteria.shard)} has no records`;
}

function Status({ search, criteria }: { search: RunningSearch; criteria: Criteria }) {
  const { progress, isRunning, failure, startedAt, stop, goOn } = search;
  const isNewest = isBrowsing(criteria);
  const isLive = criteria.start === 'live';
  const total = progress.searched + progress.remaining;
  return (
    <div class="search-status">
      <div role="status">
        <b>{headline(search, criteria)}</b>
        {isNewest && progress.cursor !== null && (
          <span class="muted">
            {' '}
            · as of <Time at={startedAt} />
          </span>
        )}
        {!isNewest && !isLive && progress.cursor !== null && (
          <span class="muted">
            {' '}
            · searched {count(progress.searched)} of {plural(total, 'record')}
            {progress.reachedAt !== null && (
              <>
                , {isBackward(criteria.start) ? 'back' : 'up'} to <Time at={progress.reachedAt} />
              </>
            )}
          </span>
        )}
        {progress.incomplete > 0 && (
          <span class="text-Warning">
            {' '}
            · {plural(progress.incomplete, 'record')} searched only in part: too large or damaged
          </span>
        )}
        {progress.unreadable > 0 && (
          <span class="text-Warning">
            {' '}
            · {plural(progress.unreadable, 'record')} could not be read: {progress.unreadableReason}
          </span>
        )}
        {progress.misrouted > 0 && <> · {plural(progress.misrouted, 'aggregate')} left out: resent by the KPL</>}
      </div>
      {isRunning && !isNewest && (
        <button type="button" class="button quiet" onClick={stop}>
          Stop
        </button>
      )}
      {!isRunning && isLive && failure === null && (
        <button type="button" class="button quiet" onClick={goOn}>
          Continue
        </button>
      )}
      {!isLive && progress.records.length === 0 && <GoOn search={search} />}
      {failure && <Failure message={failure} />}
      {!isNewest && !isLive && total > 0 && <progress max={total} value={progress.searched} aria-label="Searched" />}
    </div>
  );
}

function GoOn({ search: { progress, isRunning, goOn } }: { search: RunningSearch }) {
  if (isRunning || progress.isAtEnd || progress.cursor === null) return null;
  return (
    <button type="button" class="button" onClick={goOn}>
      Go on: {plural(progress.remaining, 'record')} left
    </button>
  );
}
