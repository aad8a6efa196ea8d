import { useState } from 'preact/hooks';
import { call } from '../api/client';
import { Dialog } from '../components/dialog';
import { encode } from './content';

export function PutRecord({ stream, onDone }: { stream: string; onDone: () => void }) {
  const [isOpen, setOpen] = useState(false);
  const [key, setKey] = useState('');
  const [data, setData] = useState('');
  return (
    <>
      <button type="button" class="button put-record" onClick={() => setOpen(true)}>
        Put a record
      </button>
      {isOpen && (
        <Dialog
          title={`Put a record into ${stream}`}
          action="Put"
          onClose={() => setOpen(false)}
          onConfirm={() => call('PutRecord', { StreamName: stream, PartitionKey: key, Data: encode(data) }).then(onDone)}
        >
          <label class="field">
            Partition key
            <input required value={key} onInput={(event) => setKey(event.currentTarget.value)} />
          </label>
          <label class="field">
            Data
            <textarea rows={8} value={data} spellcheck={false} onInput={(event) => setData(event.currentTarget.value)} />
          </label>
          <p class="muted">All consumers of the stream receive it. A record cannot be removed.</p>
        </Dialog>
      )}
    </>
  );
}
