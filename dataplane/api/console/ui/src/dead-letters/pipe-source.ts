/** The dead letters of a pipe. The server lists and discards them, and a worker of the pipe replays them. */

import { Unreachable, call } from '../api/client';
import type { DeadLetter, DeadLetterSummary, ReplayStatus } from '../api/types';
import { count, plural } from '../format';
import type { Letter, Reading, Report, Source, Task } from './source';

const POLL_INTERVAL_MS = 500;

export function pipeSource(name: string, letters: DeadLetterSummary, mayUpdate: boolean): Source {
  const place = letters.Stream === null ? `bucket ${letters.Bucket}` : `stream ${letters.Stream}`;
  const hasOnFailure = letters.Stream !== null || letters.Bucket !== null;
  return {
    name,
    count: letters.Count,
    // Until its next recount, a pipe lacks the dead letters that were stored without a count, and the copies that a crash has left.
    mayHaveUncounted: hasOnFailure,
    verbs: mayUpdate ? ['Replay', 'Discard'] : [],
    timeTitle: 'Failed',
    note: hasOnFailure
      ? `The pipe writes them to the ${place}.`
      : 'The pipe has no onFailure, so you can replay them only while its stream has them.',
    consequences: {
      Replay:
        'The pipe delivers the records to its target again, after newer records. A record that fails becomes a new dead letter.',
      Discard: 'The target never receives these records. You cannot undo this.',
    },
    replayWarning: letters.NeedsOverwrite
      ? 'A replayed record replaces a newer row or document, and restores a deleted one.'
      : null,
    isStoppable: false,
    open: () => open(name, letters.NeedsOverwrite),
  };
}

const letterOf = (letter: DeadLetter): Letter => ({
  id: letter.Id,
  at: letter.FailedAt,
  error: letter.Error,
  recordCount: letter.RecordCount,
  records: letter.Records.map((record) => ({
    partitionKey: record.PartitionKey,
    size: record.Size,
    raw: { Data: record.Data, IsTruncated: record.IsTruncated, Encodings: [] },
    decoded: record.Decoded ?? null,
  })),
});

function open(name: string, needsOverwrite: boolean): Reading {
  let token: string | null = null;
  return {
    async next(cancel) {
      const page = await call('ListDeadLetters', { PipeName: name, ...(token !== null && { NextToken: token }) }, cancel);
      token = page.NextToken ?? null;
      return { letters: page.DeadLetters.map(letterOf), hasMore: token !== null };
    },
    async perform({ verb, choice, cancel, onProgress }: Task) {
      const input = { PipeName: name, ...(choice === 'all' ? { All: true } : { Ids: choice }) };
      if (verb === 'Discard') {
        const { AlreadyHandled: earlier } = await call('DiscardDeadLetters', input);
        const discarded = choice === 'all' ? 'all dead letters' : plural(choice.length - earlier, 'dead letter');
        const note = earlier > 0 ? ` ${count(earlier)} had already been replayed or discarded.` : '';
        return { text: `Discarded ${discarded}.${note}`, isComplete: true };
      }
      const { ReplayId: id } = await call('ReplayDeadLetters', { ...input, Overwrite: needsOverwrite });
      onProgress('The pipe replays. It continues if you leave this page.');
      return reportOf(await endOfReplay(name, id, cancel));
    },
    close: () => Promise.resolve(),
  };
}

/** Null if a later replay has taken the place of this one. */
function endOfReplay(name: string, id: number, cancel: AbortSignal): Promise<ReplayStatus | null> {
  return new Promise((resolve, reject) => {
    const again = () => window.setTimeout(ask, POLL_INTERVAL_MS);
    const ask = async () => {
      try {
        const { Replay: replay } = await call('DescribeReplay', { PipeName: name }, cancel);
        if (replay?.ReplayId !== id) resolve(null);
        else if (replay.IsRunning) again();
        else resolve(replay);
      } catch (failure) {
        if (failure instanceof Unreachable) again();
        else reject(failure);
      }
    };
    void ask();
  });
}

function reportOf(replay: ReplayStatus | null): Report {
  if (replay === null) return { text: 'Another replay has begun, so the result of this one is unknown.', isComplete: false };
  const { Delivered: delivered, Rejected: rejected, Incomplete: incomplete, Error: error } = replay;
  if (error !== null) throw new Error(`The replay failed after ${plural(delivered, 'record')}: ${error}`);
  const sentences = [
    `Delivered ${plural(delivered, 'record')}.`,
    ...(rejected > 0 ? [`${count(rejected)} failed again.`] : []),
    ...(incomplete > 0 ? [`${plural(incomplete, 'dead letter')} had no data to replay, and will stay in the list.`] : []),
  ];
  return { text: sentences.join(' '), isComplete: rejected === 0 && incomplete === 0 };
}
