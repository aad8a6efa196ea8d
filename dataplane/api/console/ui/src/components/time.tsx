/** A time as the reader's clock shows it. The pointer shows it in UTC. */

import { duration, moment, utc } from '../format';

export function Time({ at }: { at: number }) {
  return (
    <time dateTime={new Date(at).toISOString()} title={utc(at)}>
      {moment(at)}
    </time>
  );
}

export function Ago({ at, now }: { at: number; now: number }) {
  return (
    <time dateTime={new Date(at).toISOString()} title={`${moment(at)}, ${utc(at)}`}>
      {duration((now - at) / 1000)} ago
    </time>
  );
}
