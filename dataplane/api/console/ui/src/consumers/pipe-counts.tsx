/** What became of the records that a pipe has read. */

import type { PipeCounts as Counts } from '../api/types';
import { count } from '../format';

export const PipeCounts = ({ counts }: { counts: Counts }) => (
  <ul class="pipe-counts" aria-label="Records">
    <Outcome records={counts.Delivered} name="delivered" />
    <Outcome records={counts.Filtered} name="filtered" />
    <Outcome records={counts.DeadLettered} name="dead-lettered" look="text-Warning" />
    <Outcome records={counts.Discarded} name="discarded" look="text-Error" />
    {counts.Expired !== undefined && <Outcome records={counts.Expired} name="expired" look="text-Error" />}
  </ul>
);

const Outcome = ({ records, name, look = '' }: { records: number; name: string; look?: string }) => (
  <li>
    <b class={records > 0 ? look : ''}>{count(records)}</b> {name}
  </li>
);
