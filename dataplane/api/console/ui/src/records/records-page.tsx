/** The records of a stream: the newest, those that a search finds, or live. */

import { useState } from 'preact/hooks';
import type { StreamDetails } from '../api/types';
import { Failure } from '../components/dialog';
import { Time } from '../components/time';
import { count, plural } from '../format';
import { StreamFrame, may } from '../stream/stream-frame';
import { type Criteria, hasFilter, isBackward, readCriteria, writeCriteria } from './criteria';
import { FirstRecord, PutRecord } from './put-record';
import { RecordTable } from './record-table';
import type { Progress } from './search';
import { SearchForm } from './search-form';
import { type RunningSearch, useSearch } from './use-search';

export function RecordsPage({ stream }: { stream: string }) {
  const [attempt, setAttempt] = useState(0);
  const again = () => setAttempt((it) => it + 1);
  return (
    <StreamFrame name={stream} screen="records">
      {(details) =>
        details.Status === 'CREATING' ? (
          <p class="empty">The stream is being created.</p>
        ) : (
          <>
            <div class="tab-action">{may(details, 'PutRecord') && <PutRecord stream={stream} onDone={again} />}</div>
            {may(details, 'GetRecords') ? (
              <Records stream={details} attempt={attempt} onSearch={again} />
            ) : (
              <p class="notice">You may not read the records of this stream.</p>
            )}
          </>
        )
      }
    </StreamFrame>
  );
}

function Records({ stream, attempt, onSearch }: { stream: StreamDetails; attempt: number; onSearch: () => void }) {
  const criteria = readCriteria();
  const search = useSearch(
    stream.StreamName,
    criteria,
    { rate: stream.IncomingRecords, retention: stream.RetentionHours * 3600 },
    attempt,
  );
  const { records } = search.progress;
  const isEmpty =
    criteria.start === 'newest' && !hasFilter(criteria) && !search.isRunning && !search.failure && records.length === 0;
  return (
    <>
      <SearchForm
        criteria={criteria}
        shards={stream.Shards.map((shard) => shard.ShardId)}
        onSearch={(next) => {
          writeCriteria(next);
          onSearch();
        }}
      />
      <Status search={search} criteria={criteria} />
      {isEmpty && may(stream, 'PutRecord') && <FirstRecord stream={stream.StreamName} onDone={onSearch} />}
      {records.length > 0 && <RecordTable stream={stream.StreamName} records={records} isComplete={!search.isRunning} />}
      {records.length > 0 && <GoOn search={search} criteria={criteria} />}
    </>
  );
}

function found({ records, isAtEnd }: Progress): string {
  if (records.length > 0) return `Found ${plural(records.length, 'record')}`;
  return isAtEnd ? 'Nothing found' : 'Nothing found yet';
}

function Status({ search, criteria }: { search: RunningSearch; criteria: Criteria }) {
  const { progress, isRunning, failure, stop } = search;
  const isNewest = criteria.start === 'newest' && !hasFilter(criteria);
  const total = progress.searched + progress.remaining;
  return (
    <div class="search-status">
      <div role="status">
        {isNewest && !isRunning && (progress.records.length > 0 ? <b>Newest records</b> : 'The stream has no records.')}
        {criteria.start === 'live' && <b>{isRunning ? 'New records appear here' : 'Stopped'}</b>}
        {!isNewest && criteria.start !== 'live' && (
          <>
            <b>{isRunning ? 'Searching' : found(progress)}</b>{' '}
            <span class="muted">
              · searched {count(progress.searched)} of {plural(total, 'record')}
              {progress.reachedAt !== null && (
                <>
                  , {isBackward(criteria.start) ? 'back' : 'up'} to <Time at={progress.reachedAt} />
                </>
              )}
            </span>
          </>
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
      {!progress.records.length && <GoOn search={search} criteria={criteria} />}
      {failure && <Failure message={failure} />}
      {!isNewest && total > 0 && criteria.start !== 'live' && (
        <progress max={total} value={progress.searched} aria-label="Searched" />
      )}
    </div>
  );
}

function GoOn({ search: { progress, isRunning, goOn }, criteria }: { search: RunningSearch; criteria: Criteria }) {
  const isOver = isRunning || progress.isAtEnd || progress.cursor === null || criteria.start === 'live';
  if (isOver) return null;
  return (
    <button type="button" class="button" onClick={goOn}>
      Go on: {plural(progress.remaining, 'record')} left
    </button>
  );
}
