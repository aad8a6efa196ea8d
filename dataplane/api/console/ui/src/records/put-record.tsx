import { useState } from 'preact/hooks';
import { call } from '../api/client';
import { CopyButton } from '../components/copy-button';
import { Dialog } from '../components/dialog';
import { shortShardId } from '../format';
import { succeed } from '../manage/task';
import { encode } from './content';

type Props = { stream: string; onDone: () => void };

/** The next step in an empty stream. */
export function FirstRecord({ stream, onDone }: Props) {
  const command = `anabranch put ${stream} hello`;
  return (
    <div class="empty">
      <div class="first">
        <PutRecord stream={stream} onDone={onDone} isFirst />
      </div>
      <p>
        In a terminal: <code>{command}</code> <CopyButton text={() => command} label="Copy" />
      </p>
    </div>
  );
}

export function PutRecord({ stream, onDone, isFirst = false }: Props & { isFirst?: boolean }) {
  const [isOpen, setOpen] = useState(false);
  const [key, setKey] = useState('');
  const [data, setData] = useState('');
  const put = async () => {
    const { ShardId: shard } = await call('PutRecord', { StreamName: stream, PartitionKey: key, Data: encode(data) });
    succeed(`Put a record into shard ${shortShardId(shard)}.`);
    onDone();
  };
  return (
    <>
      <button type="button" class={`button ${isFirst ? 'primary' : ''}`} onClick={() => setOpen(true)}>
        {isFirst ? 'Put the first record' : 'Put a record'}
      </button>
      {isOpen && (
        <Dialog title={`Put a record into ${stream}`} action="Put" keepsInput onClose={() => setOpen(false)} onConfirm={put}>
          <label class="field">
            Partition key
            <input required value={key} onInput={(event) => setKey(event.currentTarget.value)} />
          </label>
          <label class="field">
            Data
            <textarea rows={8} value={data} spellcheck={false} onInput={(event) => setData(event.currentTarget.value)} />
          </label>
          <p class="muted">All consumers of the stream receive it. Only a purge of the stream removes it.</p>
        </Dialog>
      )}
    </>
  );
}
