/** What became of the records that a pipe has read. */

import type { PipeCounts as Counts } from '../api/types';
import { count } from '../format';

/** These targets can have positions of their own, which a crash leaves ahead of the counts. A function has them with a window. */
const TARGETS_WITH_POSITIONS = new Set(['postgresql', 'function']);

export const PipeCounts = ({ counts, target }: { counts: Counts; target: string }) => (
  <ul class="pipe-counts" aria-label="Records">
    <Outcome records={counts.Delivered} name="delivered" />
    <Outcome records={counts.Filtered} name="filtered" />
    <Outcome records={counts.DeadLettered} name="dead-lettered" look="text-Warning" />
    <Outcome records={counts.Discarded} name="discarded" look="text-Error" />
    {TARGETS_WITH_POSITIONS.has(target) && <li>After a crash, delivered and filtered can be too low.</li>}
  </ul>
);

const Outcome = ({ records, name, look = '' }: { records: number; name: string; look?: string }) => (
  <li>
    <b class={records > 0 ? look : ''}>{count(records)}</b> {name}
  </li>
);
