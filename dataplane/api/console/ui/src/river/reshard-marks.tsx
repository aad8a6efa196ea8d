/** A mark at each fork and confluence. It says why the shards changed. */

import { useState } from 'preact/hooks';
import type { Reshard } from '../api/types';
import { Ago } from '../components/time';
import { explain } from '../stream/reasons';
import type { Confluence } from './layout';

/** Above this, the marks are small and only for the pointer: the list of reshards has them all. */
const MANY = 40;
const CARD_WIDTH = 300;

export function ReshardMarks({ confluences, width, now }: { confluences: Confluence[]; width: number; now: number }) {
  const [shown, setShown] = useState<string | null>(null);
  const isMany = confluences.length > MANY;
  return (
    <>
      {confluences.map(({ reshard, x, y, isFirst }) => {
        const key = `${reshard.ReshardId} ${y}`;
        return (
          <div key={key} class={`reshard ${isMany ? 'small' : ''}`} style={{ left: `${x}px`, top: `${y}px` }}>
            <button
              type="button"
              tabIndex={isFirst && !isMany ? 0 : -1}
              aria-label={`${explain(reshard).headline}: ${reshard.ShardCountBefore} to ${reshard.ShardCountAfter} shards`}
              aria-describedby={shown === key ? 'reshard-card' : undefined}
              onPointerEnter={() => setShown(key)}
              onPointerLeave={() => setShown(null)}
              onFocus={() => setShown(key)}
              onBlur={() => setShown(null)}
              onClick={() => setShown(key)}
              onKeyDown={(event) => event.key === 'Escape' && setShown(null)}
            />
            {shown === key && <Card reshard={reshard} now={now} left={Math.min(0, width - x - CARD_WIDTH)} />}
          </div>
        );
      })}
    </>
  );
}

function Card({ reshard, now, left }: { reshard: Reshard; now: number; left: number }) {
  const { headline, details } = explain(reshard);
  return (
    <div id="reshard-card" class="tip reshard-card" role="tooltip" style={{ left: `${left}px`, width: `${CARD_WIDTH}px` }}>
      <b>{headline}</b>
      <p>
        {reshard.ShardCountBefore} → {reshard.ShardCountAfter} shards, <Ago at={reshard.StartedAt} now={now} />
      </p>
      {details.map((detail) => (
        <p key={detail} class="muted">
          {detail}
        </p>
      ))}
    </div>
  );
}
