/** A pipe with what keeps it from working, and how to free it. */

import type { Consumer, Pipe } from '../api/types';
import { Message } from '../components/message';
import { DeadLetters } from '../dead-letters/dead-letters';
import { pipeSource } from '../dead-letters/pipe-source';
import { shorten } from '../format';
import { ManageButtons } from '../manage/buttons';
import { to } from '../router';
import { BlockedRecord } from './blocked-record';
import { PipeControls, SkipRecord } from './pipe-controls';
import { PipeCounts } from './pipe-counts';
import { ReaderCard } from './reader-card';

/** The last error starts with its time. */
const TIME = /^\S+Z: /;

type Props = {
  pipe: Pipe;
  shards?: Consumer['Shards'];
  mayRead: boolean;
  mayUpdate: boolean;
  isWithStream?: boolean;
  onChange: () => void;
};

export function PipeCard({ pipe, shards = [], mayRead, mayUpdate, isWithStream = false, onChange }: Props) {
  const { Blocked: blocked, Level: level, State: state, LastError: error, DeadLetters: letters } = pipe;
  const isWell = level === 'Ok';
  // The rate is that of the last minute. A pipe that is behind and well sends records, so a rate of 0 is outdated.
  const hasRate = pipe.Rate !== null && !pipe.IsPaused && !(pipe.Rate === '0/s' && (pipe.Lag?.Seconds ?? 0) >= 1);
  return (
    <ReaderCard
      name={pipe.PipeName}
      level={level}
      kind={
        <>
          pipe {isWithStream && <a href={to('streams', pipe.StreamName)}>{pipe.StreamName}</a>} → {pipe.Target}
          {pipe.TargetDetail && ` ${pipe.TargetDetail}`}
          {isWell && ` · ${shorten(state)}`}
          {isWell && hasRate && ` ${pipe.Rate}`}
          {pipe.Unmapped && <Message text={`; ${shorten(pipe.Unmapped)}`} />}
        </>
      }
      lag={pipe.Lag}
      stream={pipe.StreamName}
      shards={shards}
      isOpen={false}
      actions={
        mayUpdate && (
          <>
            <PipeControls pipe={pipe} onChange={onChange} />
            <ManageButtons kind="Pipe" name={pipe.PipeName} />
          </>
        )
      }
    >
      <div class="body">
        {pipe.Counts && <PipeCounts counts={pipe.Counts} />}
        {!isWell && (
          <>
            <p class={`text-${level}`}>
              <Message text={shorten(state)} />
            </p>
            {error && !state.includes(error.replace(TIME, '')) && (
              <p class="mono">
                <Message text={shorten(error)} />
              </p>
            )}
            {blocked && <BlockedRecord stream={pipe.StreamName} blocked={blocked} mayRead={mayRead} />}
            {blocked && mayUpdate && <SkipRecord pipe={pipe} blocked={blocked} onChange={onChange} />}
          </>
        )}
        {letters && mayRead && <DeadLetters source={pipeSource(pipe.PipeName, letters, mayUpdate)} onChange={onChange} />}
      </div>
    </ReaderCard>
  );
}
