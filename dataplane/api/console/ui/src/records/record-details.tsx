/** The whole of a record. */

import { useState } from 'preact/hooks';
import { session } from '../api/client';
import type { FoundRecord } from '../api/types';
import { CopyButton } from '../components/copy-button';
import { bytes } from '../format';
import { asJson, decode, hexDump } from './content';
import { JsonTree } from './json-tree';
import { putCommand, putCommandOfVersion1, whyNoCommand } from './put-command';

type View = 'JSON' | 'Text' | 'Hex';

export function RecordDetails({ stream, record }: { stream: string; record: FoundRecord }) {
  const content = decode(record.Data);
  const views: View[] = [
    ...(content.json === undefined ? [] : ['JSON' as const]),
    ...(content.text === null ? [] : ['Text' as const]),
    'Hex',
  ];
  const [chosen, setChosen] = useState<View | null>(null);
  const view = chosen ?? views[0];
  const target = { stream, endpoint: `http://${location.hostname}:${session.value?.ApiPort}`, region: session.value?.Region ?? '' };
  const obstacle = whyNoCommand(record);
  return (
    <div class="record-details">
      <div class="row">
        <div class="segments" role="group" aria-label="Show the data as">
          {views.map((it) => (
            <button key={it} type="button" aria-pressed={it === view} onClick={() => setChosen(it)}>
              {it}
            </button>
          ))}
        </div>
        <span class="muted">
          {bytes(record.Size)}
          {record.Encodings.length > 0 && `, decoded from ${record.Encodings.join(' and ')}`}
          {record.IsTruncated && ', only the first 64 KiB are shown'}
        </span>
        <span class="end">
          <CopyButton text={() => asJson(record)} label="Copy as JSON" />
          <CopyButton text={() => putCommand(target, record)} label="Copy as aws command" obstacle={obstacle} />
          <CopyButton text={() => putCommandOfVersion1(target, record)} label="Copy for aws 1" obstacle={obstacle} />
        </span>
      </div>
      <div class="code" tabIndex={0} role="region" aria-label="Data">
        {view === 'JSON' && content.json ? (
          <JsonTree value={content.json} />
        ) : (
          <pre>{view === 'Text' ? content.text : hexDump(content.bytes)}</pre>
        )}
      </div>
      <p class="muted">
        Sequence number <span class="mono">{record.SequenceNumber}</span>
        {record.SubSequenceNumber !== null && `, number ${record.SubSequenceNumber} in its KPL aggregate`}
      </p>
    </div>
  );
}
