/** The order of the streams in their table. */

import type { Level, StreamStatus } from '../api/types';

export type Column = 'health' | 'name' | 'shards' | 'size' | 'in' | 'out' | 'lag';

export type Order = { column: Column; isReversed: boolean };

const RANK: Record<Level, number> = { Error: 2, Warning: 1, Ok: 0 };

/** A problem that all streams share says less than one of the stream itself. */
export const healthRank = ({ Health }: StreamStatus): number => 2 * RANK[Health.Level] - Number(Health.IsShared);

const lagOf = (stream: StreamStatus): number => stream.WorstConsumer?.Lag.Seconds ?? -1;

/** The bytes on all volumes and in the bucket, as far as they are known. */
export function storedBytes({ Size: size }: StreamStatus): number | null {
  if (!size || (size.VolumeBytes === null && size.BucketBytes === null)) return null;
  return (size.VolumeBytes ?? 0) + (size.BucketBytes ?? 0);
}

/** What each column sorts by, largest first. */
const VALUES: Record<Exclude<Column, 'name'>, (stream: StreamStatus) => number> = {
  health: healthRank,
  shards: (stream) => stream.OpenShards,
  size: (stream) => storedBytes(stream) ?? -1,
  in: (stream) => stream.IncomingBytes,
  out: (stream) => stream.OutgoingBytes,
  lag: lagOf,
};

const byName = (a: StreamStatus, b: StreamStatus): number => (a.StreamName < b.StreamName ? -1 : 1);

export function sortStreams(streams: StreamStatus[], { column, isReversed }: Order): StreamStatus[] {
  const sign = isReversed ? -1 : 1;
  if (column === 'name') return [...streams].sort((a, b) => sign * byName(a, b));
  const value = VALUES[column];
  return [...streams].sort(
    (a, b) => sign * (value(b) - value(a)) || b.IncomingBytes - a.IncomingBytes || lagOf(b) - lagOf(a) || byName(a, b),
  );
}
