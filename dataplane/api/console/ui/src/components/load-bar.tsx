/** The load of a shard as a share of its limit. */

import { loadBackground } from '../river/colours';

export function LoadBar({ load }: { load: number }) {
  return (
    <span class="load" aria-hidden="true">
      <i style={{ width: `${Math.min(100, load * 100)}%`, background: loadBackground(load) }} />
    </span>
  );
}
