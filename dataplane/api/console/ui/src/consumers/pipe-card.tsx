/** A pipe with what keeps it from working, and how to free it. */

import type { Consumer, Pipe } from '../api/types';
import { Message } from '../components/message';
import { Time } from '../components/time';
import { DeadLetters } from '../dead-letters/dead-letters';
import { pipeSource } from '../dead-letters/pipe-source';
import { duration, shorten } from '../format';
import { ManageButtons } from '../manage/buttons';
import { to } from '../router';
import { BlockedRecord } from './blocked-record';
import { PipeControls, SkipRecord } from './pipe-controls';
import { PipeCounts } from './pipe-counts';
import { ReaderCard } from './reader-card';

type Props = {
  pipe: Pipe;
  shards?: Consumer['Shards'];
  mayRead: boolean;
  mayUpdate: boolean;
  isWithStream?: boolean;
  lacksStream?: boolean;
};

export function PipeCard({ pipe, shards = [], mayRead, mayUpdate, isWithStream = false, lacksStream = false }: Props) {
  const { Level: level, State: state, LastError: error, DeadLetters: letters, Mirror: mirror } = pipe;
  const blocked = pipe.Blocked ?? pipe.WaitingAt;
  // A mirror creates its stream, and a pipe with an invalid manifest names none.
  const hasNoSource = lacksStream && !mirror && pipe.StreamName !== '';
  const isWell = level === 'Ok';
  // The rate is that of the last minute. A pipe that is behind and well sends records, so a rate of 0 is outdated.
  const rate = pipe.RecordsPerSecond;
  const hasRate = rate !== null && !pipe.IsPaused && !(rate === 0 && (pipe.Lag?.Seconds ?? 0) >= 1);
  const stream = isWithStream && <a href={to('streams', pipe.StreamName)}>{pipe.StreamName}</a>;
  const lastError = error && !pipe.Error && (
    <p class="mono">
      <Message text={shorten(error)} />
    </p>
  );
  return (
    <ReaderCard
      name={pipe.PipeName}
      level={level}
      kind={
        <>
          {mirror ? (
            <>
              mirror {mirror.Source} → {stream || pipe.StreamName}
            </>
          ) : (
            <>
              pipe {stream} → {pipe.Target}
              {pipe.TargetDetail && ` ${pipe.TargetDetail}`}
            </>
          )}
          {isWell && ` · ${shorten(state)}`}
          {isWell && hasRate && ` ${rate === 0 ? '<1' : rate}/s`}
          {pipe.Unmapped && <Message text={`; ${shorten(pipe.Unmapped)}`} />}
        </>
      }
      // The state of a healthy pipe says that it stands by.
      role={isWell && pipe.IsStandby ? null : pipe.Role}
      lag={pipe.Lag}
      lagText={mirror && mirror.LagSeconds !== null ? duration(mirror.LagSeconds) : undefined}
      stream={pipe.StreamName}
      shards={shards}
      isOpen={false}
      actions={
        mayUpdate && (
          <>
            {!lacksStream && <PipeControls pipe={pipe} />}
            <ManageButtons kind="Pipe" name={pipe.PipeName} mayEdit mayDelete />
          </>
        )
      }
    >
      <div class="body">
        {pipe.Counts && <PipeCounts counts={pipe.Counts} letters={letters} />}
        {!!mirror?.CopiedSince && (
          <p class="muted">
            The copy is complete from <Time at={mirror.CopiedSince} />.
          </p>
        )}
        {!!mirror?.LostAt && (
          <p class="text-Warning">
            Records may be lost, as the mirror found at <Time at={mirror.LostAt} />.
          </p>
        )}
        {isWell && !!mirror?.LostAt && lastError}
        {hasNoSource && (
          <p class="text-Error">Its stream {pipe.StreamName} does not exist. Create the stream, or edit or delete the pipe.</p>
        )}
        {!isWell && !hasNoSource && (
          <>
            <p class={`text-${level}`}>
              <Message text={shorten(state)} />
            </p>
            {lastError}
            {blocked && <BlockedRecord stream={pipe.StreamName} blocked={blocked} mayRead={mayRead && !mirror} />}
            {blocked && mayUpdate && <SkipRecord pipe={pipe} blocked={blocked} mayRead={mayRead && !mirror} />}
          </>
        )}
        {letters && mayRead && <DeadLetters source={pipeSource(pipe.PipeName, letters, mayUpdate)} />}
      </div>
    </ReaderCard>
  );
}
