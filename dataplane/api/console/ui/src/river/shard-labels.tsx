/**
 * The open shards and their loads, to the right of the river. A line leads from a label that had to move to its band.
 * They are for the eye and the pointer: the table of the shards has the same links.
 */

import { percent, plural, shortShardId } from '../format';
import { to } from '../router';
import { LABEL_HEIGHT, placeLabels } from './labels';
import type { Band } from './layout';

const LINE_WIDTH = 14;

export function ShardLabels({ stream, bands, width, height }: { stream: string; bands: Band[]; width: number; height: number }) {
  const { labels, others } = placeLabels(bands, width, height);
  const moved = labels.filter(({ y, bandY }) => Math.abs(y - bandY) > 1);
  return (
    <div class="shard-labels" aria-hidden="true">
      <svg width={LINE_WIDTH} height={height}>
        <path d={moved.map(({ y, bandY }) => `M0 ${bandY}h2L${LINE_WIDTH - 4} ${y}h2`).join('')} />
      </svg>
      <ul>
        {labels.map(({ band, load, y }) => (
          <li key={band.shard.ShardId} style={{ top: `${y}px` }}>
            <a tabIndex={-1} href={to('streams', stream, 'shards', band.shard.ShardId)}>
              {shortShardId(band.shard.ShardId)}
            </a>
            <span class={(load ?? 0) > 1 ? 'text-Error' : ''}>{load === null ? '' : percent(load)}</span>
          </li>
        ))}
        {others > 0 && (
          <li class="muted" style={{ top: `${height - LABEL_HEIGHT / 2}px` }}>
            +{plural(others, 'shard')}
          </li>
        )}
      </ul>
    </div>
  );
}
