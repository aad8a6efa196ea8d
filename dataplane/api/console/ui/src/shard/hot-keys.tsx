/** The partition keys with the largest share of a shard's load. */

import type { HotKey } from '../api/types';
import { CopyButton } from '../components/copy-button';
import { percent } from '../format';

/** From this share on, a split does not help much. */
export const HOT_SHARE = 0.5;

export function HotKeys({ keys }: { keys: HotKey[] }) {
  if (keys.length === 0) return <p class="muted">No key stands out.</p>;
  return (
    <>
      <ol class="hot-keys">
        {keys.map((key) => (
          <li key={key.HashKey}>
            <span class={key.PartitionKey === null ? 'muted' : 'key'} title={`Hash key ${key.HashKey}`}>
              {key.PartitionKey ?? `hash key ${key.HashKey.slice(0, 8)}…`}
            </span>
            <span class="share" aria-hidden="true">
              <i class={key.Share >= HOT_SHARE ? 'hot' : ''} style={{ width: `${key.Share * 100}%` }} />
            </span>
            <span class="number">{percent(key.Share)}</span>
            {key.PartitionKey !== null && <CopyButton text={() => key.PartitionKey ?? ''} label="Copy" />}
          </li>
        ))}
      </ol>
      {(keys[0]?.Share ?? 0) >= HOT_SHARE && (
        <p class="muted">
          One key has most of the load. A split cannot divide it: add a suffix to the key, or send fewer records with it.
        </p>
      )}
    </>
  );
}
