import { useState } from 'preact/hooks';
import type { FoundRecord } from '../api/types';
import { Time } from '../components/time';
import { bytes, shortShardId } from '../format';
import { preview } from './content';
import { RecordDetails } from './record-details';

const keyOf = (record: FoundRecord): string => `${record.ShardId} ${record.SequenceNumber} ${record.SubSequenceNumber}`;

type Props = { stream: string; records: FoundRecord[]; isComplete: boolean; isLive: boolean };

export function RecordTable({ stream, records: current, isComplete, isLive }: Props) {
  const [chosen, setChosen] = useState<{ key: string; records: FoundRecord[] } | null>(null);
  // New records would push an open one off the screen.
  const records = isLive && chosen?.key ? chosen.records : current;
  const setOpen = (key: string) => setChosen({ key, records });
  // Who finds a single record wants to see it.
  const single = isComplete && records.length === 1 && records[0] ? keyOf(records[0]) : '';
  const open = chosen?.key ?? single;
  return (
    <table class="table records">
      {records[0] !== current[0] && <caption class="text-Warning">Newer records appear when you close the open one.</caption>}
      <thead>
        <tr>
          <th scope="col">Arrived</th>
          <th scope="col">Partition key</th>
          <th scope="col">Data</th>
          <th scope="col" class="number size">
            Size
          </th>
          <th scope="col" class="shard">
            Shard
          </th>
        </tr>
      </thead>
      <tbody>
        {records.map((record) => {
          const key = keyOf(record);
          const toggle = () => setOpen(open === key ? '' : key);
          return [
            <tr key={key} class="record" onClick={toggle}>
              <th scope="row">
                <button type="button" aria-expanded={open === key} onClick={(event) => (event.stopPropagation(), toggle())}>
                  <Time at={record.ArrivedAt} />
                </button>
              </th>
              <td class="key">{record.PartitionKey}</td>
              <td class="data mono">{preview(record.Data)}</td>
              <td class="number size">{bytes(record.Size)}</td>
              <td class="shard">{shortShardId(record.ShardId)}</td>
            </tr>,
            open === key && (
              <tr key={`${key} details`} class="details">
                <td colSpan={5}>
                  <RecordDetails stream={stream} record={record} />
                </td>
              </tr>
            ),
          ];
        })}
      </tbody>
    </table>
  );
}
