/** The record at which a pipe is stuck. */

import { usePolled } from '../api/queries';
import type { RecordId } from '../api/types';
import { Failure } from '../components/dialog';
import { shortShardId } from '../format';
import { RecordDetails } from '../records/record-details';

export function BlockedRecord({ stream, blocked, mayRead }: { stream: string; blocked: RecordId; mayRead: boolean }) {
  const input = { StreamName: stream, ShardId: blocked.ShardId, From: blocked.SequenceNumber, Limit: 1 };
  const { data, error } = usePolled('SearchRecords', mayRead ? input : null, 0);
  // The search returns a later record if this one is gone.
  const record = data?.Records.find((it) => it.SequenceNumber === blocked.SequenceNumber);
  return (
    <div class="blocked-record">
      <h3>
        The record in shard {shortShardId(blocked.ShardId)}
        {record && record.PartitionKey !== null && (
          <>
            , partition key <span class="key">{record.PartitionKey}</span>
          </>
        )}
      </h3>
      {record ? <RecordDetails stream={stream} record={record} /> : <p class="mono">{blocked.SequenceNumber}</p>}
      {data && !record && <p class="muted">The stream no longer has this record.</p>}
      {error && <Failure message={error.message} />}
    </div>
  );
}
