/** How far a consumer is behind. */

import type { Consumer, Lag } from '../api/types';
import { duration, plural } from '../format';

/** The alert AnabranchConsumerLag has the same limit. */
const SLOW_SECONDS = 300;

/** Whether `lag` is too large for `reader`. The time in which a pipe fills a batch does not count. */
export const isBehind = (lag: Lag, reader: Pick<Consumer, 'BatchWindowSeconds'>): boolean =>
  lag.Seconds >= SLOW_SECONDS + reader.BatchWindowSeconds;

/** The lag in the shards in which it is known. */
export const lowerBound = (shards: Consumer['Shards']): Lag => ({
  Records: shards.reduce((sum, shard) => sum + (shard.Lag?.Records ?? 0), 0),
  Seconds: shards.reduce((most, shard) => Math.max(most, shard.Lag?.Seconds ?? 0), 0),
});

/** `shards` give a lower bound if `lag` is unknown. */
export function LagText({ lag: total, shards = [] }: { lag: Lag | null; shards?: Consumer['Shards'] }) {
  const lag = total ?? lowerBound(shards);
  if (lag.Records === 0) return <span class="muted">{total ? 'up to date' : 'unknown'}</span>;
  return (
    <>
      {!total && 'at least '}
      {duration(lag.Seconds)}
      <span class="muted"> · {plural(lag.Records, 'record')}</span>
    </>
  );
}
