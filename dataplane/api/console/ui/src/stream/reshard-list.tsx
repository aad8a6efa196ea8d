/** Why a stream has its number of shards: each change with its reason, latest first. */

import { useState } from 'preact/hooks';
import type { Reshard } from '../api/types';
import { useScrollTarget } from '../components/scroll-target';
import { Time } from '../components/time';
import { count } from '../format';
import { explain } from './reasons';

const FIRST = 6;

export function ReshardList({ reshards, openShards }: { reshards: Reshard[]; openShards: number }) {
  const [isComplete, setComplete] = useState(false);
  const target = useScrollTarget('reshards');
  const latestFirst = [...reshards].reverse();
  return (
    <section class="card" {...target} aria-labelledby="reshards-title">
      <header>
        <h2 id="reshards-title">Why {openShards === 1 ? 'one shard' : `${count(openShards)} shards`}</h2>
        <small>reshards of the last 7 days</small>
      </header>
      {reshards.length === 0 && <p class="body muted">The number of shards did not change.</p>}
      <ol class="reshards">
        {latestFirst.slice(0, isComplete ? undefined : FIRST).map((reshard) => (
          <Item key={reshard.ReshardId} reshard={reshard} />
        ))}
      </ol>
      {!isComplete && reshards.length > FIRST && (
        <p class="body">
          <button type="button" class="button quiet" onClick={() => setComplete(true)}>
            Show all {count(reshards.length)}
          </button>
        </p>
      )}
    </section>
  );
}

function Item({ reshard }: { reshard: Reshard }) {
  const { headline, details } = explain(reshard);
  return (
    <li>
      <span class="change">
        {reshard.ShardCountBefore} → {reshard.ShardCountAfter}
      </span>
      <div>
        <b>{headline}</b> <small>{reshard.FinishedAt === null ? 'running, since' : ''}</small>{' '}
        <small>
          <Time at={reshard.StartedAt} />
        </small>
        {details.map((detail) => (
          <p key={detail} class="muted">
            {detail}
          </p>
        ))}
      </div>
    </li>
  );
}
