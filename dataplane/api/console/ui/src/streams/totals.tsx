/** One line about all streams. */

import type { Backup, StreamStatus } from '../api/types';
import { bytesPerSecond, duration, plural, recordsPerSecond } from '../format';
import { to } from '../router';

const sum = (streams: StreamStatus[], value: (stream: StreamStatus) => number) =>
  streams.reduce((total, stream) => total + value(stream), 0);

const ago = (seconds: number | null) => (typeof seconds === 'number' ? `${duration(seconds)} ago` : 'unknown');

export function Totals({ streams, backup }: { streams: StreamStatus[]; backup: Backup | undefined }) {
  const throttled = sum(streams, (it) => it.ThrottledRecords);
  let slowest: StreamStatus | undefined;
  for (const stream of streams) {
    if ((stream.WorstConsumer?.Lag.Seconds ?? 0) > (slowest?.WorstConsumer?.Lag.Seconds ?? 0)) slowest = stream;
  }
  const worst = slowest?.WorstConsumer;
  return (
    <ul class="totals" aria-label="All streams">
      <li>{plural(streams.length, 'stream')}</li>
      <li>
        {plural(
          sum(streams, (it) => it.OpenShards),
          'shard',
        )}
      </li>
      <li>
        in <b>{bytesPerSecond(sum(streams, (it) => it.IncomingBytes))}</b>
      </li>
      <li>
        out <b>{bytesPerSecond(sum(streams, (it) => it.OutgoingBytes))}</b>
      </li>
      {throttled > 0 && (
        <li>
          <b class="text-Warning">{recordsPerSecond(throttled)}</b> throttled
        </li>
      )}
      {slowest && worst && (
        <li>
          slowest consumer <a href={to('streams', slowest.StreamName, 'consumers')}>{worst.ConsumerName}</a>,{' '}
          {duration(worst.Lag.Seconds)} behind
        </li>
      )}
      {backup && (
        <li title={backup.Error ?? undefined}>
          newest restore point{' '}
          <b class={backup.Error ? 'text-Warning' : undefined}>{ago(backup.AgeSeconds)}</b>, object names and
          sizes checked {ago(backup.CheckAgeSeconds)}
        </li>
      )}
    </ul>
  );
}
