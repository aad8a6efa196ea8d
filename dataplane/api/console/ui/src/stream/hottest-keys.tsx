import type { HottestKeys as Hottest } from '../api/types';
import { percent, shortShardId } from '../format';
import { to } from '../router';
import { HotKeys } from '../shard/hot-keys';

const SHOWN = 5;

export function HottestKeys({ stream, hottest }: { stream: string; hottest: Hottest }) {
  return (
    <section class="card" aria-labelledby="keys-title">
      <header>
        <h2 id="keys-title">Hottest keys</h2>
        <small>
          of shard <a href={to('streams', stream, 'shards', hottest.ShardId)}>{shortShardId(hottest.ShardId)}</a>,{' '}
          {percent(hottest.ShardLoad)} of the write limit
        </small>
      </header>
      <div class="body">
        <HotKeys keys={hottest.Keys.slice(0, SHOWN)} />
      </div>
    </section>
  );
}
