/** What became of the records that a pipe has read. The totals never fall, so only what needs someone has a colour. */

import type { PipeCounts as Counts, DeadLetterSummary } from '../api/types';
import { count } from '../format';

export function PipeCounts({ counts, letters }: { counts: Counts; letters: DeadLetterSummary | null }) {
  const waiting = letters?.Count ?? null;
  const areAllListed = waiting !== null && counts.Discarded <= (letters?.EverDiscarded ?? 0);
  return (
    <ul class="pipe-counts" aria-label="Records">
      <Outcome records={counts.Delivered} name="delivered" />
      <Outcome records={counts.Filtered} name="filtered" />
      <Outcome records={counts.DeadLettered} name="dead-lettered" look={waiting === null ? 'text-Warning' : ''} />
      <Outcome records={counts.Discarded} name="discarded" look={areAllListed ? '' : 'text-Error'} />
      {counts.Expired !== undefined && <Outcome records={counts.Expired} name="expired" look="text-Error" />}
      {!!waiting && <Outcome records={waiting} name="waiting for a replay" look="text-Error" />}
    </ul>
  );
}

const Outcome = ({ records, name, look = '' }: { records: number; name: string; look?: string }) => (
  <li>
    <b class={records > 0 ? look : ''}>{count(records)}</b> {name}
  </li>
);
