/** How far a consumer is behind in each shard, and who reads it. */

import type { Consumer, Lag } from '../api/types';
import { LagText } from '../components/lag';
import { duration, shortShardId } from '../format';
import { to } from '../router';

const seconds = (lag: Lag | null): number => lag?.Seconds ?? 0;

/** One bar for each shard. */
export function LagBars({ shards, isSlow }: { shards: Consumer['Shards']; isSlow: boolean }) {
  const most = Math.max(60, ...shards.map((shard) => seconds(shard.Lag)));
  return (
    <span class={`lag-bars ${isSlow ? 'slow' : ''}`} aria-hidden="true">
      {shards.map((shard) => (
        <i
          key={shard.ShardId}
          title={`${shortShardId(shard.ShardId)}: ${shard.Lag ? duration(shard.Lag.Seconds) : 'unknown'}`}
          style={{ height: `${Math.max(6, (seconds(shard.Lag) / most) * 100)}%` }}
        />
      ))}
    </span>
  );
}

export function ShardLags({ stream, shards }: { stream: string; shards: Consumer['Shards'] }) {
  const slowestFirst = [...shards].sort((a, b) => seconds(b.Lag) - seconds(a.Lag));
  const hasOwners = shards.some((shard) => shard.Owner !== null);
  return (
    <div class="scroll">
      <table class="table">
        <thead>
          <tr>
            <th scope="col">Shard</th>
            <th scope="col">Behind</th>
            {hasOwners && <th scope="col">Read by</th>}
          </tr>
        </thead>
        <tbody>
          {slowestFirst.map((shard) => (
            <tr key={shard.ShardId}>
              <th scope="row">
                <a href={to('streams', stream, 'shards', shard.ShardId)}>{shortShardId(shard.ShardId)}</a>
              </th>
              <td>
                <LagText lag={shard.Lag} />
              </td>
              {hasOwners && <td>{shard.Owner ?? <span class="text-Warning">no worker</span>}</td>}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
