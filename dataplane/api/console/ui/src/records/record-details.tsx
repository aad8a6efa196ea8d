/** The whole of a record. */

import { useState } from 'preact/hooks';
import { session } from '../api/client';
import { usePolled } from '../api/queries';
import type { FoundRecord } from '../api/types';
import { CopyButton } from '../components/copy-button';
import { Failure } from '../components/dialog';
import { asJson } from './content';
import { putCommand, putCommandOfVersion1, whyNoCommand } from './put-command';
import { RecordData } from './record-data';

export function RecordDetails({ stream, record: decoded }: { stream: string; record: FoundRecord }) {
  const [isRaw, setRaw] = useState(false);
  const search = { StreamName: stream, ShardId: decoded.ShardId, From: decoded.SequenceNumber, Limit: 1, Raw: true };
  const { data, error } = usePolled('SearchRecords', isRaw ? search : null, 0);
  // The search returns a later record if this one has expired.
  const raw = data?.Records.find((it) => it.SequenceNumber === decoded.SequenceNumber);
  const record = raw ?? decoded;
  const target = { stream, endpoint: `http://${location.hostname}:${session.value?.ApiPort}`, region: session.value?.Region ?? '' };
  const obstacle = whyNoCommand(record);
  return (
    <div class="record-details">
      <RecordData excerpt={record} size={record.Size} form={decoded.Encodings.length > 0 ? { isRaw, setRaw } : null}>
        <CopyButton text={() => asJson(record)} label="Copy as JSON" />
        <CopyButton text={() => putCommand(target, record)} label="Copy as aws command" obstacle={obstacle} />
        <CopyButton text={() => putCommandOfVersion1(target, record)} label="Copy for aws 1" obstacle={obstacle} />
      </RecordData>
      {error && <Failure message={error.message} />}
      {data && !raw && <Failure message="The stream no longer has this record." />}
      <p class="muted">
        Sequence number <span class="mono">{record.SequenceNumber}</span>
        {record.SubSequenceNumber !== null && `, number ${record.SubSequenceNumber} in its KPL aggregate`}
      </p>
    </div>
  );
}
